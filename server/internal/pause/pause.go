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
	// drain is how long the process may take after a pause to read what has arrived during it.
	drain = 5 * time.Second
)

// Watch takes all times in ns of one monotonic clock. Its zero value knows of no pause.
type Watch struct {
	beat atomic.Int64 // the latest; 0: none yet
	last atomic.Pointer[span]
}

type span struct{ from, to int64 }

// Beat must be called by one goroutine, several times in Shortest.
func (w *Watch) Beat(now int64) {
	if before := w.beat.Load(); before != 0 && now-before >= int64(Shortest) {
		if p := w.last.Load(); p != nil && before-p.to < int64(drain) { // the sockets may not have been read in between
			before = p.from
		}
		w.last.Store(&span{before, now})
	}
	w.beat.Store(now) // after last, so that Age sees the pause in one of them
}

// Age returns how long a request may have waited for a pause to end, on a connection that was accepted at that time.
// It is 0 without a recent pause. It does not rely on Beat to run first after one.
func (w *Watch) Age(accepted, now int64) time.Duration {
	from := w.beat.Load()
	if from == 0 {
		return 0
	}
	if p := w.last.Load(); p != nil && from-p.to < int64(drain) && accepted-p.from < int64(Shortest) {
		from = p.from
	}
	if now-from < int64(Shortest) || accepted-from >= int64(Shortest) {
		return 0
	}
	return time.Duration(now - from)
}
