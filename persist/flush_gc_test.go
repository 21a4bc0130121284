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
		return m.NumForcedGC
	}
	g := gcTrigger{force: true}
	most := g.thresholdBytes()
	if most < minGarbageBytes {
		t.Fatalf("a limit of %d bytes", most)
	}
	g.addWritten(most - 1)
	if g.maybeFreeOSMemory() {
		t.Error("memory was given back after little was written")
	}
	// The limit follows what is live, so more than it was before.
	before := collections()
	g.addWritten(most)
	g.maybeCollect()
	if collections() == before {
		t.Error("nothing was collected after much was written")
	}
	if !g.maybeFreeOSMemory() {
		t.Error("no memory was given back after much was written")
	}
	if g.maybeFreeOSMemory() {
		t.Error("memory was given back twice")
	}

	before = collections()
	g.addWritten(g.thresholdBytes())
	g.maybeFreeOSMemory()
	g.maybeCollect()
	if got := collections() - before; got != 1 {
		t.Errorf("a flush that reaches the threshold forces %d collections, want 1", got)
	}
}
