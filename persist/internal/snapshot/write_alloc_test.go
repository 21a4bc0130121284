//go:build !race

package snapshot

import (
	"runtime"
	"testing"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

// Garbage would double the heap, or need collections that delay commits. The race detector needs memory of its own.
func TestASnapshotMakesNoGarbage(t *testing.T) {
	const size = 16 << 20
	s := newStore(t, t.TempDir(), Options{})
	block := make([]byte, 32<<10)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	sink, err := s.Create(1, 9, 3, disktest.Nodes, 1, nil)
	must(t, err)
	for range size / len(block) {
		_, err := sink.Write(block)
		must(t, err)
	}
	must(t, sink.Close())
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > size/8 {
		t.Errorf("a snapshot of %d bytes has allocated %d", size, n)
	}
}
