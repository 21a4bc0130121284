// Package pause detects pauses of the whole process, such as those caused by SIGSTOP or a stalled machine. Requests
// read from sockets afterwards may have waited since the pause began.
package pause

import (
	"sync/atomic"
	"time"
)

const (
	// Shortest is the minimum gap between two heartbeats that counts as a pause.
	Shortest = time.Second
	// drainPeriod is the time allowed after a pause for reading the input that arrived during the pause.
	drainPeriod = 5 * time.Second
)

// Watch detects pauses from gaps between heartbeats. All times are nanoseconds on the same monotonic clock. The
// zero value is ready to use.
type Watch struct {
	beat atomic.Int64 // time of the latest heartbeat; 0 if none yet
	last atomic.Pointer[span]
}

// span describes a pause that began at span.from and ended at span.to. Pauses less than drainPeriod apart form a
// series, and span.first is the start of the series. The sockets may not have been read since then.
type span struct{ first, from, to int64 }

// Beat records a heartbeat. A single goroutine must call it, several times per Shortest interval.
func (w *Watch) Beat(now int64) {
	if p, ok := w.pauseSinceLastBeat(now); ok {
		w.last.Store(new(p))
	}
	w.beat.Store(now) // store after w.last, so that a concurrent Age cannot miss the pause
}

// pauseSinceLastBeat returns the pause since the latest beat, if there is one.
func (w *Watch) pauseSinceLastBeat(now int64) (span, bool) {
	beat := w.beat.Load()
	if beat == 0 || now-beat < int64(Shortest) {
		return span{}, false
	}
	if p := w.last.Load(); p != nil && beat-p.to < int64(drainPeriod) {
		return span{p.first, beat, now}, true
	}
	return span{beat, beat, now}, true
}

// Age returns how long a request may have been delayed by a recent pause, given the time at which its connection
// was accepted. It returns 0 if there was no recent pause. It works even if Beat has not run since the pause.
func (w *Watch) Age(accepted, now int64) time.Duration {
	p, ok := w.pauseSinceLastBeat(now)
	if last := w.last.Load(); !ok && last != nil && now-last.to < int64(drainPeriod) {
		p, ok = *last, true
	}
	if !ok || accepted-p.from >= int64(Shortest) {
		return 0
	}
	return time.Duration(now - max(p.first, accepted))
}
