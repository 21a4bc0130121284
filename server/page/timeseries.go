package page

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/introspect"
)

// The history is 60 points of 15 s, and 15 minutes for each policy.
const (
	stepLength     = 15 * time.Second
	steps          = 60
	minutes        = 15
	stepsPerMinute = steps / minutes
	// Until the newest point has lasted this long, it is shown together with the one before: a rate over
	// 200 ms says little.
	minPointDuration = 5 * time.Second
	// A node is asked once a step, or more often. After a longer time without an answer, what it decided
	// meanwhile would look like a peak.
	maxSampleGap = stepLength * 3 / 2
)

// statsSample is everything that is read for one point.
type statsSample struct {
	nodes []store.NodeCounts

	// The rest is about this node.
	undecided int64 // requests that a failure mode answered
	times     introspect.Times
	memory    int64 // bytes
}

// history turns counts since the start into what happened in each step.
type history struct {
	begun, last time.Time
	step        int // since begun, the one that the newest point is about
	points      [steps]point
	policies    map[string]*series

	seen      map[string]nodeSample // by node
	undecided int64
	times     introspect.Times    // as they were last
	before    [2]introspect.Times // when the newest point began, and the one before it
}

// nodeSample is the last answer of a node.
type nodeSample struct {
	*store.NodeCounts
	at time.Time
}

// point is what happened within one step.
type point struct {
	took                       time.Duration // that was watched; 0: nothing is known
	allowed, denied, undecided int64
	p50, p99                   int64 // ns, 0: no decision
	memory                     int64 // bytes
}

// series has what a policy did in each of the last minutes. Minute n is at n modulo 15.
type series struct {
	allowed, denied, shadowed, near, bans [minutes]int64
}

func newHistory(now time.Time) *history {
	return &history{begun: now, last: now, policies: map[string]*series{}, seen: map[string]nodeSample{}}
}

// add takes a reading. What has happened since the last one belongs to the step of the last one.
func (h *history) add(now time.Time, r *statsSample) {
	p := h.pointAt(h.step)
	if len(h.seen) == 0 {
		h.undecided, h.before = r.undecided, [2]introspect.Times{r.times, r.times}
	}
	for i := range r.nodes {
		if r.nodes[i].Err == nil {
			h.addNodeCounts(p, now, &r.nodes[i])
		}
	}
	p.took += max(0, now.Sub(h.last)) // the wall clock may be set back
	p.undecided += max(0, r.undecided-h.undecided)
	p.memory = r.memory
	p.p50, p.p99 = latencyQuantiles(&r.times, &h.before[0])
	h.last, h.undecided, h.times = now, r.undecided, r.times
	to := int(now.Sub(h.begun) / stepLength)
	for h.step = max(h.step, to-2*steps); h.step < to; { // after a long sleep of the machine, what was before is gone
		h.advanceStep()
		h.pointAt(h.step).memory = r.memory
	}
}

func latencyQuantiles(now, before *introspect.Times) (p50, p99 int64) {
	t := now.Since(before)
	return t.Quantile(.5), t.Quantile(.99)
}

func (h *history) pointAt(step int) *point { return &h.points[(step+steps)%steps] }

func (h *history) minuteIndex() int { return h.step / stepsPerMinute % minutes }

// advanceStep begins a point, and a minute if it is time.
func (h *history) advanceStep() {
	h.step++
	*h.pointAt(h.step) = point{}
	h.before = [2]introspect.Times{h.times, h.before[0]}
	if h.step%stepsPerMinute != 0 {
		return
	}
	m := h.minuteIndex()
	for name, s := range h.policies {
		s.allowed[m], s.denied[m], s.shadowed[m], s.near[m], s.bans[m] = 0, 0, 0, 0, 0
		if *s == (series{}) {
			delete(h.policies, name)
		}
	}
}

// addNodeCounts adds what a node has decided since its last answer. If that is long ago, or there was none, it adds
// nothing, because nobody knows when the node decided all that.
func (h *history) addNodeCounts(p *point, at time.Time, now *store.NodeCounts) {
	last := h.seen[now.Node]
	h.seen[now.Node] = nodeSample{now, at}
	if at.Sub(last.at) > maxSampleGap {
		return
	}
	d := countsDelta(engine.PolicyCounts{Allowed: now.Unnamed[0], Refused: now.Unnamed[1]}, engine.PolicyCounts{Allowed: last.Unnamed[0], Refused: last.Unnamed[1]})
	p.allowed, p.denied = p.allowed+d.Allowed, p.denied+d.Refused
	i := 0
	for _, n := range now.Policies { // both are sorted by name
		for i < len(last.Policies) && last.Policies[i].Name < n.Name {
			i++
		}
		d := n.PolicyCounts
		if i < len(last.Policies) && last.Policies[i].Name == n.Name {
			d = countsDelta(d, last.Policies[i].PolicyCounts)
		}
		if d == (engine.PolicyCounts{}) {
			continue
		}
		denied := d.Refused + d.Reduced + d.Banned
		p.allowed, p.denied = p.allowed+d.Allowed+d.Shadowed, p.denied+denied
		s, m := h.policies[n.Name], h.minuteIndex()
		if s == nil {
			s = new(series)
			h.policies[n.Name] = s
		}
		s.allowed[m] += d.Allowed
		s.denied[m] += denied + d.Shadowed
		s.shadowed[m] += d.Shadowed
		s.near[m] += d.Near
		s.bans[m] += d.Bans
	}
}

// countsDelta is what was counted between two readings. If a count is lower than before, the node was restarted.
func countsDelta(now, before engine.PolicyCounts) engine.PolicyCounts {
	d := engine.PolicyCounts{
		Allowed: now.Allowed - before.Allowed, Refused: now.Refused - before.Refused, Reduced: now.Reduced - before.Reduced, Banned: now.Banned - before.Banned,
		Shadowed: now.Shadowed - before.Shadowed, Units: now.Units - before.Units, Near: now.Near - before.Near, Bans: now.Bans - before.Bans,
	}
	if min(d.Allowed, d.Refused, d.Reduced, d.Banned, d.Shadowed, d.Units, d.Near, d.Bans) < 0 {
		return now
	}
	return d
}

// toView is the history as the page has it: the oldest point first, the last is now.
func (h *history) toView() (s historyView) {
	s.StepS = int(stepLength / time.Second)
	for i := h.step - steps + 1; i <= h.step; i++ {
		p := *h.pointAt(i)
		s.Allowed, s.Refused = s.Allowed+p.allowed, s.Refused+p.denied
		if i == h.step && p.took < minPointDuration && i > 0 { // so little says nothing of a rate
			before := h.pointAt(i - 1)
			p.took += before.took
			p.allowed, p.denied, p.undecided = p.allowed+before.allowed, p.denied+before.denied, p.undecided+before.undecided
			p.p50, p.p99 = latencyQuantiles(&h.times, &h.before[1])
		}
		rate := func(n int64) chartValue {
			if p.took == 0 {
				return unknown
			}
			return chartValue(float64(n) / max(p.took, time.Second).Seconds())
		}
		micros := func(ns int64) chartValue {
			if ns == 0 || p.allowed+p.denied+p.undecided == 0 { // what operators look up is no decision
				return unknown
			}
			return chartValue(float64(ns) / 1e3)
		}
		s.AllowedPerS = append(s.AllowedPerS, rate(p.allowed))
		s.RefusedPerS = append(s.RefusedPerS, rate(p.denied))
		s.UndecidedPerS = append(s.UndecidedPerS, rate(p.undecided))
		s.P50Us = append(s.P50Us, micros(p.p50))
		s.P99Us = append(s.P99Us, micros(p.p99))
		memory := unknown
		if p.took > 0 {
			memory = mebibytes(p.memory)
		}
		s.MemoryMiB = append(s.MemoryMiB, memory)
	}
	return s
}
