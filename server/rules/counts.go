package rules

import "strconv"

// maxSeries is the number of rules that get their own stats counters. Any further rules share one set.
const maxSeries = maxRules

type countersByLabels map[CounterLabels]*Counters

// Count counts a request that matches the rule. o may be nil.
func (o *Origin) Count() {
	if o == nil {
		return
	}
	if c := o.counters.Load(); c != nil {
		c.Matches.Add(1)
	}
}

// CountDecision counts a decision of the rule. o may be nil.
func (o *Origin) CountDecision(result Result) {
	if o == nil {
		return
	}
	if c := o.counters.Load(); c != nil {
		c.Decisions[result].Add(1)
	}
}

// reassignAfterReload assigns stats counters to each rule after a reload, reusing the old counters that have the same
// labels. It returns the new map.
func (old countersByLabels) reassignAfterReload(all []*Origin) countersByLabels {
	now := countersByLabels{}
	seen := map[CounterLabels]int{}
	for i, o := range all {
		l := CounterLabels{Name: o.Name, Match: o.Match}
		if i >= maxSeries {
			l = CounterLabels{Name: "(other)"}
		} else {
			seen[l]++
			if seen[l] > 1 {
				l.Name += "#" + strconv.Itoa(seen[l])
			}
		}
		if now[l] == nil {
			now[l] = old[l]
			if now[l] == nil {
				now[l] = &Counters{CounterLabels: l}
			}
		}
		o.counters.Store(now[l])
	}
	return now
}

// Matches calls the callback with the number of requests that each rule has matched on this node. Rules beyond
// maxSeries are reported together as "(other)".
func (l *Live[T]) Matches(each func(name, match string, n int64)) {
	for _, c := range l.rulesInUse().counters {
		each(c.Name, c.Match, c.Matches.Load())
	}
}
