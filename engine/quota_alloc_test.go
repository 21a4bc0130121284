//go:build !race

package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestChecksUnderPlansDoNotAllocate(t *testing.T) {
	at(newKeyspace(t, Options{}), t0, func(tx *Tx) {
		define(t, tx, "calendar-window 1000000 month HISTORY 2 TIER big 2000000")
		mustGrant(t, tx, "order", 5)
		mustKeep(t, tx, "kept", 1_000_000)
		spend(t, tx, "big", 2_000_000, limit.Consume)
		tier, other := []byte("big"), []byte("pro:other")
		all := make([]Request, 2)
		check := func() {
			p, _ := tx.Policy(proName).InTier(tier)
			all[0], all[1] = Request{Policy: p, Key: acmeKey, Cost: 1}, Request{Policy: p, Key: other, Cost: 1}
			if denied, err := tx.LimitAll(all); denied >= 0 || err != nil {
				t.Fatal(denied, err)
			}
			if d, err := tx.Limit(p, acmeKey, 1, limit.Consume, nil); d.Allowed != 1 || err != nil {
				t.Fatal(d, err)
			}
		}
		for _, override := range []string{"", "+5", "x2 FOR 1h"} {
			if override != "" {
				overrideAcme(t, tx, override)
			}
			if allocs := testing.AllocsPerRun(100, check); allocs > 0 {
				t.Errorf("%v allocations with a grant and %q", allocs, override)
			}
		}
	})
}

func TestATierTakesNoMemoryOfAKey(t *testing.T) {
	used := func(spec, tier string) int64 {
		ks := newKeyspace(t, Options{Shards: 1})
		at(ks, t0, func(tx *Tx) {
			define(t, tx, spec)
			for i := range 500 {
				if _, err := tx.Limit(inTier(tx, tier), fmt.Appendf(nil, "pro:%d", i), 1, limit.Consume, nil); err != nil {
					t.Fatal(err)
				}
			}
		})
		return ks.UsedMemory()
	}
	for _, spec := range []string{"10 1/s", "calendar-window 10 month"} {
		if with, without := used(spec+" TIER big 100", "big"), used(spec, ""); with != without {
			t.Errorf("%s: %d bytes under a tier, %d without", spec, with, without)
		}
	}
}
