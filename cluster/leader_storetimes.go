package cluster

import (
	"math"
	"time"
)

// peakDecay is the time constant with which a follower's slow appends are forgotten.
const peakDecay = 5 * time.Second

// storeTimes is the leader's view of a follower's disk. A store time runs from sending a request with new entries to
// its response.
type storeTimes struct {
	latest    time.Duration
	peak      time.Duration // a peak EWMA: it rises at once and falls slowly, because a throttled disk is quick now and then
	lateTotal time.Duration // the time spent in appends that have reached the budget; it only grows
	ended     time.Time     // when the latest append ended
}

// recordAppend records an append that has just ended. budget is Group.appendBudget.
func (s *storeTimes) recordAppend(sent time.Time, budget time.Duration) {
	now := time.Now()
	took, sincePrevious := now.Sub(sent), now.Sub(s.ended)
	kept := math.Exp(-float64(sincePrevious) / float64(peakDecay))
	s.peak = took + time.Duration(kept*float64(max(s.peak-took, 0)))
	if took >= budget {
		s.lateTotal += min(took, sincePrevious) // pipelined appends overlap
	}
	s.latest = took
	s.ended = now
}
