package engine

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestSweepKeepsKeysWrittenAfterAConcurrentReset(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 2})
	first, last := &ks.stripes[1], &ks.stripes[0] // in the order of the sweep
	var key []byte
	for i := 0; key == nil || ks.stripeOf(ks.hash(key)) != last; i++ {
		key = fmt.Append(nil, i)
	}
	ks.Advance(t0 + 3600*second)

	// The sweep starts before the reset, and waits for its first stripe until the key is in the other one.
	ks.lockAll()
	var sweep sync.WaitGroup
	sweep.Go(func() { ks.Sweep(2) })
	for ks.sweepAt.Load() == 0 {
		runtime.Gosched()
	}
	ks.resetKeys()
	last.mu.Unlock()
	takeToken := func() int64 {
		tx := ks.Begin(t0)
		defer tx.End()
		r, err := tx.Throttle(key, bucket(1, 1, second), 1, limit.Consume)
		if err != nil {
			t.Error(err)
		}
		return r.Allowed
	}
	before := takeToken()
	first.mu.Unlock()
	sweep.Wait()

	if after := takeToken(); before != 1 || after != 0 {
		t.Errorf("a bucket of 1 allowed %d before the sweep and %d after it, want 1 and 0", before, after)
	}
}

func TestSweepAsksForMoreOnlyIfThatPays(t *testing.T) {
	const keys = 20_000
	few := func(i int) bool { return i%100 == 0 }
	for name, c := range map[string]struct {
		isShort    func(i int) bool
		full, more bool
	}{
		"few expired":              {isShort: few},
		"few expired, full memory": {isShort: few, full: true, more: true},
		"a flood in later pages":   {isShort: func(i int) bool { return few(i) || i > keys*2/3 }, more: true},
	} {
		t.Run(name, func(t *testing.T) {
			ks := newKeyspace(t, Options{Shards: 32})
			fillExpiring(t, ks, keys, c.isShort)
			if c.full {
				ks.SetMaxMemory(ks.UsedMemory())
			}
			ks.Advance(t0 + 2*second)
			if more := ks.Sweep(32); more != c.more {
				t.Errorf("Sweep returned %v, want %v", more, c.more)
			}
			for range 10 {
				ks.Sweep(32)
			}
			if s := ks.Stats(0); s.Keys[0]+s.Expired != keys {
				t.Errorf("%d keys are live and %d were freed, want %d in all", s.Keys[0], s.Expired, keys)
			}
		})
	}
}
