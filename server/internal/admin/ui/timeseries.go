package ui

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// The history has 60 points of 15 s for the totals, and 15 one-minute counts for each policy.
const (
	stepLength     = 15 * time.Second
	steps          = 60
	minutes        = 15
	stepsPerMinute = steps / minutes
	// Until the newest point has lasted this long, it is merged with the previous point for display, because a rate
	// over a very short interval is noisy.
	minPointDuration = 5 * time.Second
	// Each node is sampled at least once per step. After a gap longer than this, the node's counts for the gap are
	// dropped, because they would show up as a false spike.
	maxSampleGap = stepLength * 3 / 2
)

// statsSample is one reading of the stats that feed the history.
type statsSample struct {
	nodes []store.NodeCounts

	// The remaining fields cover only the local node.
	undecided int64 // requests that a failure mode answered
	times     introspect.Times
	memory    int64 // bytes
}

// history turns cumulative counters into a time series of per-step counts.
type history struct {
	begun, last time.Time
	step        int // the step of the newest point, counted from begun
	points      [steps]point
	policies    map[string]*series

	seen      map[string]nodeSample // by node
	undecided int64
	times     introspect.Times    // the latency histogram at the last sample
	before    [2]introspect.Times // the latency histograms at the start of the newest point and of the previous point
}

// nodeSample is a node's latest reply, with the time of the sample.
type nodeSample struct {
	*store.NodeCounts
	at time.Time
}

// point holds the stats of one step.
type point struct {
	duration                   time.Duration // the time that the samples cover; 0 if there is no data
	allowed, denied, undecided int64
	p50, p99                   int64 // latency in ns; 0 if there were no decisions
	memory                     int64 // bytes
}

// series holds a policy's per-minute counts in ring buffers. Minute n is at index n modulo 15.
type series struct {
	allowed, denied, shadowed, near, bans [minutes]int64
}

func newHistory(now time.Time) *history {
	return &history{begun: now, last: now, policies: map[string]*series{}, seen: map[string]nodeSample{}}
}

// add records a sample. The counts since the previous sample are attributed to the previous sample's step.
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
	p.duration += max(0, now.Sub(h.last)) // the wall clock may be set back
	p.undecided += max(0, r.undecided-h.undecided)
	p.memory = r.memory
	p.p50, p.p99 = latencyQuantiles(&r.times, &h.before[0])
	h.last, h.undecided, h.times = now, r.undecided, r.times
	to := int(now.Sub(h.begun) / stepLength)
	for h.step = max(h.step, to-2*steps); h.step < to; { // skip ahead after a long suspend, since all older points are discarded anyway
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

// advanceStep starts a new point and, at a minute boundary, a new minute in each policy's series.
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

// addNodeCounts adds a node's decisions since its previous sample. If that sample is missing or older than
// maxSampleGap, it adds nothing, because the time of those decisions is unknown.
func (h *history) addNodeCounts(p *point, at time.Time, now *store.NodeCounts) {
	last := h.seen[now.Node]
	h.seen[now.Node] = nodeSample{now, at}
	if at.Sub(last.at) > maxSampleGap {
		return
	}
	d := countsDelta(engine.PolicyCounts{Allowed: now.Unnamed[0], Refused: now.Unnamed[1]}, engine.PolicyCounts{Allowed: last.Unnamed[0], Refused: last.Unnamed[1]})
	p.allowed, p.denied = p.allowed+d.Allowed, p.denied+d.Refused
	i := 0
	for _, n := range now.Policies { // now.Policies and last.Policies are both sorted by name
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

// countsDelta returns the difference between two samples. If any counter has decreased, the node has restarted, so
// it returns now unchanged.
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

// toView returns the history in the UI's format, oldest point first.
func (h *history) toView() (s historyView) {
	s.StepS = int(stepLength / time.Second)
	for i := h.step - steps + 1; i <= h.step; i++ {
		p := *h.pointAt(i)
		s.Allowed, s.Refused = s.Allowed+p.allowed, s.Refused+p.denied
		if i == h.step && p.duration < minPointDuration && i > 0 { // too short for a meaningful rate, so merge it with the previous point
			before := h.pointAt(i - 1)
			p.duration += before.duration
			p.allowed, p.denied, p.undecided = p.allowed+before.allowed, p.denied+before.denied, p.undecided+before.undecided
			p.p50, p.p99 = latencyQuantiles(&h.times, &h.before[1])
		}
		rate := func(n int64) chartValue {
			if p.duration == 0 {
				return unknown
			}
			return chartValue(float64(n) / max(p.duration, time.Second).Seconds())
		}
		micros := func(ns int64) chartValue {
			if ns == 0 || p.allowed+p.denied+p.undecided == 0 { // show no latency for a step without decisions; operators' lookups also record latency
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
		if p.duration > 0 {
			memory = mebibytes(p.memory)
		}
		s.MemoryMiB = append(s.MemoryMiB, memory)
	}
	return s
}
