//go:build integration

package served

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// If each borrower kept a part of a request, all tokens would be on loan and none used.
func TestLargeCostsDoNotStrandTheCapacity(t *testing.T) {
	load := phase{length: 10 * time.Second, perSecond: 1000, maxCost: 1000}
	if f := simulate(t, 30, "", load, load); f.Used < 95 {
		t.Error("want at least 95 % of the rate used")
	}
}

func TestNoFaultOfTheNetworkExceedsTheLimit(t *testing.T) {
	var local int64
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 2))
			l := perSecond(100+rng.Int64N(400), 100+rng.Int64N(900))
			w := newWorld(t, seed, fmt.Sprintf("POLICY SET api %d %d/s", l.Capacity, l.Rate.Count))
			w.faults = 1 + rng.IntN(15)
			fleet, ref := w.fleet(1+rng.IntN(5)), &reference{limit: l}
			for range 6 {
				p := phase{length: 700 * time.Millisecond, perSecond: float64(l.Rate.Count) * 2 * rng.ExpFloat64(), maxCost: 1 + rng.Int64N(3)}
				o := w.drive(fleet, ref, rng, p)
				local += o.local
				if o.over > 0 {
					t.Fatalf("seed %d: %d tokens above the limit", seed, o.over)
				}
				<-time.After(time.Duration(rng.IntN(3)) * 300 * time.Millisecond) // the bucket refills, and loans lie idle
			}
		})
	}
	if local < 10_000 {
		t.Errorf("only %d decisions were local", local)
	}
}

func TestAHundredBorrowersAboveTheLimit(t *testing.T) {
	if f := simulate(t, 100, "", steady(200, 3*time.Second)...); f.Used < 98 {
		t.Error("want at least 98 % of the rate used")
	}
}
