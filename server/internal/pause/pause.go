// Package pause notices that the whole process has not run, as after SIGSTOP or on a stalled machine. Requests that it
// then reads from its sockets may be as old as the pause.
package pause

import (
	"sync/atomic"
	"time"
)

const (
	// Shortest is the least gap between two beats that is a pause.
	Shortest = time.Second
	// drainPeriod is how long the process may take after a pause to read what has arrived during it.
	drainPeriod = 5 * time.Second
)

// Watch takes all times in ns of one monotonic clock. Its zero value knows of no pause.
type Watch struct {
	beat atomic.Int64 // the latest; 0: none yet
	last atomic.Pointer[span]
}

// span is a pause. first is the start of the earliest one since which the sockets may not have been read.
type span struct{ first, from, to int64 }

// Beat must be called by one goroutine, several times in Shortest.
func (w *Watch) Beat(now int64) {
	if p, ok := w.pauseSinceLastBeat(now); ok {
		w.last.Store(new(p))
	}
	w.beat.Store(now) // after last, so that Age sees the pause in one of them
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

// Age returns how long a request may have waited for a pause to end, on a connection that was accepted at that time.
// It is 0 without a recent pause. It does not rely on Beat to run first after one.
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
