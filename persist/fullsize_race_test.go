//go:build integration

package persist

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
)

func TestACrashAtAnyTransactionLeavesTheLastTickAtFullSize(t *testing.T) {
	crashAtEachTransaction(t, 60, 4)
}

func TestRemovalsAndFailuresInAnyOrderAtFullSize(t *testing.T) { mixRemovalsAndFailures(t, 600) }

// TestAnyFailureLeavesTheLastTick lets the disk fail at random, in ticks,
// dumps and deletions alike.
func TestAnyFailureLeavesTheLastTick(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	var disk trouble
	var calls atomic.Int64
	o := small()
	o.commit = func(do func() error) error {
		if calls.Add(1) > 2 { // not the creation
			disk.mode.Store(int32([]int{fine, fine, fine, failBefore, failAfter, breakDown}[rng.IntN(6)]))
		}
		return disk.commit(do)
	}
	dir := t.TempDir()
	f, k := start(t, dir, o)
	saved := 0
	for n := 1; n < 600; n++ {
		for range 20 {
			k.set(fmt.Sprint("key", n*31%50), uint64(n%4))
			k.set(fmt.Sprint("other", n), 1)
		}
		if f.Save() == nil {
			saved++
		}
	}
	if saved < 100 || f.Info().Failures < 50 || f.Info().Compactions < 2 {
		t.Fatalf("%d saves succeeded: %+v", saved, f.Info())
	}
	closed(t, f)
	got, hdr := peek(t, dir)
	if hdr.sequence > uint64(len(k.cuts)) {
		t.Fatalf("tick %d of %d cuts", hdr.sequence, len(k.cuts))
	}
	same(t, got, k, len(k.cuts))
}

func TestACrashAtAnyTransactionLeavesTheLastCutAtFullSize(t *testing.T) { crash(t, 0, 150, 3) }
