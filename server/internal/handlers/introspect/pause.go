package introspect

import (
	"sync/atomic"
	"time"
)

// This file detects pauses of the whole process, such as those caused by SIGSTOP or a stalled machine. Requests read
// from sockets afterwards may have waited since the pause began.

const (
	// ShortestPause is the minimum gap between two heartbeats that counts as a pause.
	ShortestPause = time.Second
	// drainPeriod is the time allowed after a pause for reading the input that arrived during the pause.
	drainPeriod = 5 * time.Second
)

// PauseWatch detects pauses from gaps between heartbeats. All times are nanoseconds on the same monotonic clock. The
// zero value is ready to use.
type PauseWatch struct {
	beat atomic.Int64 // time of the latest heartbeat; 0 if none yet
	last atomic.Pointer[pauseSpan]
}

// pauseSpan describes a pause that began at span.from and ended at span.to. Pauses less than drainPeriod apart form a
// series, and span.first is the start of the series. The sockets may not have been read since then.
type pauseSpan struct{ first, from, to int64 }

// Beat records a heartbeat. A single goroutine must call it, several times per Shortest interval.
func (w *PauseWatch) Beat(now int64) {
	if p, ok := w.pauseSinceLastBeat(now); ok {
		w.last.Store(new(p))
	}
	w.beat.Store(now) // store after w.last, so that a concurrent Age cannot miss the pause
}

// pauseSinceLastBeat returns the pause since the latest beat, if there is one.
func (w *PauseWatch) pauseSinceLastBeat(now int64) (pauseSpan, bool) {
	beat := w.beat.Load()
	if beat == 0 || now-beat < int64(ShortestPause) {
		return pauseSpan{}, false
	}
	if p := w.last.Load(); p != nil && beat-p.to < int64(drainPeriod) {
		return pauseSpan{p.first, beat, now}, true
	}
	return pauseSpan{beat, beat, now}, true
}

// Age returns how long a request may have been delayed by a recent pause, given the time at which its connection
// was accepted. It returns 0 if there was no recent pause. It works even if Beat has not run since the pause.
func (w *PauseWatch) Age(accepted, now int64) time.Duration {
	p, ok := w.pauseSinceLastBeat(now)
	if last := w.last.Load(); !ok && last != nil && now-last.to < int64(drainPeriod) {
		p, ok = *last, true
	}
	if !ok || accepted-p.from >= int64(ShortestPause) {
		return 0
	}
	return time.Duration(now - max(p.first, accepted))
}
