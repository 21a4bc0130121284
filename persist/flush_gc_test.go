//go:build !race

package persist

import (
	"runtime"
	"testing"
)

// The race detector needs memory of its own.

func TestGarbageIsCollectedByHowMuchIsWritten(t *testing.T) {
	collections := func() uint32 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.NumGC
	}
	g := garbage{force: true}
	most := g.most()
	if most < leastGarbage {
		t.Fatalf("a limit of %d bytes", most)
	}
	g.add(most - 1)
	if g.giveBack() {
		t.Error("memory was given back after little was written")
	}
	// The limit follows what is live, so more than it was before.
	before := collections()
	g.add(most)
	if collections() == before {
		t.Error("nothing was collected after much was written")
	}
	if !g.giveBack() {
		t.Error("no memory was given back after much was written")
	}
	if g.giveBack() {
		t.Error("memory was given back twice")
	}
}

// Garbage would double the heap, or need collections that delay commits.
func TestASnapshotMakesNoGarbage(t *testing.T) {
	const size = 16 << 20
	s := newSnapshots(t, t.TempDir(), SnapshotOptions{})
	block := make([]byte, 32<<10)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	sink, err := s.Create(1, 9, 3, someNodes, 1, nil)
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
