package rules

import (
	"strconv"
	"sync/atomic"
)

// maxSeries is the number of rules that have their own counter. The rest share one.
const maxSeries = maxRules

// labels identify a counter. They contain neither the line nor the limit, so that it survives edits.
type labels struct{ name, match string }

type counters map[labels]*atomic.Int64

// Count counts a request that matches the rule. o may be nil.
func (o *Origin) Count() {
	if o == nil {
		return
	}
	if n := o.matches.Load(); n != nil {
		n.Add(1)
	}
}

// carry gives each rule its counter from before the reload, or a new one.
func (old counters) carry(all []*Origin) counters {
	now, seen := counters{}, map[labels]int{}
	for i, o := range all {
		l := labels{o.Name, o.Match}
		if i >= maxSeries {
			l = labels{name: "(other)"}
		} else {
			seen[l]++
			if seen[l] > 1 {
				l.name += "#" + strconv.Itoa(seen[l])
			}
		}
		if now[l] == nil {
			now[l] = old[l]
			if now[l] == nil {
				now[l] = new(atomic.Int64)
			}
		}
		o.matches.Store(now[l])
	}
	return now
}

// Matches calls each with the number of requests that each rule in use has matched on this node.
func (l *Live[T]) Matches(each func(name, match string, n int64)) {
	for labels, n := range l.rulesInUse().counters {
		each(labels.name, labels.match, n.Load())
	}
}
