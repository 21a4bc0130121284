//go:build integration

package engine

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// TestAViewIsOfOneInstantWhileOthersWrite fails when a view shows a later decision
// without an earlier one: a writer counts up keys in a fixed order, so that at any
// instant no key is ahead of the one before it. Cuts and sweeps go on beside it.
func TestAViewIsOfOneInstantWhileOthersWrite(t *testing.T) {
	const keys, rounds = 60, 200
	ks := newKeyspace(t, Options{Track: true, Shards: 16})
	name := func(i int) []byte { return fmt.Append(nil, "k", i) }
	var ended atomic.Bool
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() {
		defer ended.Store(true)
		for range rounds {
			for i := range keys {
				tx := ks.Begin(t0)
				kind := []limit.Kind{limit.KindLog, limit.KindFixed}[i%2]
				if _, err := tx.Window(kind, name(i), limit.WindowLimit{Limit: 1_000_000, Period: 3600 * second}, 1, limit.Consume); err != nil {
					t.Error(err)
				}
				tx.End()
			}
		}
	})
	for _, f := range []func(){
		func() { drain(ks.Cut(), 200) },
		func() { ks.Sweep(4) },
		func() { // what runs out and comes again beside the rest
			tx := ks.Begin(t0)
			tx.Select(1)
			_, _ = tx.Throttle(name(1), still(9), 1, limit.Force)
			tx.Delete(name(1))
			tx.End()
		},
	} {
		beside.Go(func() {
			for !ended.Load() {
				f()
			}
		})
	}
	for last := false; !last; {
		last = ended.Load()
		f := freeze(t, ks)
		var chunks [][]byte
		for more := true; more; {
			var chunk []byte
			chunk, more = f.Append(nil, 300)
			chunks = append(chunks, chunk)
		}
		other := restore(t, f.Latest(), chunks)
		lowest, highest := int64(1<<40), int64(0)
		for i := range keys {
			used := cost(t, other, t0, string(name(i)))
			if used > lowest {
				t.Fatalf("key %d is at %d, one before it at %d", i, used, lowest)
			}
			lowest, highest = min(lowest, used), max(highest, used)
		}
		if highest-lowest > 1 || (last && lowest != rounds) {
			t.Fatalf("keys from %d to %d", lowest, highest)
		}
	}
}
