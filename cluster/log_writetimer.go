package cluster

import (
	"slices"
	"sync"
	"time"
)

// writeTimer notices slow writes to the data directory, whether of the log or of a snapshot.
type writeTimer struct {
	slowAfter time.Duration

	mu        sync.Mutex
	running   []time.Time // when each write in progress began, oldest first
	slowEnded time.Time   // when the last slow write ended
}

// beginWrite returns the argument for endWrite.
func (t *writeTimer) beginWrite() (begun time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	begun = time.Now()
	t.running = append(t.running, begun)
	return begun
}

func (t *writeTimer) endWrite(begun time.Time) (took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.running, begun)
	t.running = slices.Delete(t.running, i, i+1)
	took = time.Since(begun)
	if took > t.slowAfter {
		t.slowEnded = begun.Add(took)
	}
	return took
}

// hasSlowWrite reports whether a slow write is in progress, or has ended within the given time.
func (t *writeTimer) hasSlowWrite(within time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	blocked := len(t.running) > 0 && time.Since(t.running[0]) > t.slowAfter
	return blocked || time.Since(t.slowEnded) < within
}
