package engine

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// define does what POLICY SET pro does.
func define(t fataler, tx *Tx, spec string) {
	t.Helper()
	p, wrong := policy.Parse(proName, bytes.Fields([]byte(spec)))
	if wrong != nil {
		t.Fatalf("%s: %v", spec, wrong)
	}
	if err := tx.SetPolicy(p); err != nil {
		t.Fatalf("%s: %v", spec, err)
	}
}

func inTier(tx *Tx, tier string) *Policy {
	p, _ := tx.Policy(proName).InTier([]byte(tier))
	return p
}

// spend checks pro:acme under a tier.
func spend(t fataler, tx *Tx, tier string, cost int64, m limit.Mode) Decision {
	t.Helper()
	d, err := tx.Limit(inTier(tx, tier), acmeKey, cost, m, nil)
	if err != nil {
		t.Fatalf("%d under %q: %v", cost, tier, err)
	}
	return d
}

// In any stretch of time a key gets at most the largest burst and the largest rate, however it takes turns among the
// tiers, borrows and cancels.
func TestAlternatingTiersYieldsNoMoreThanTheLargest(t *testing.T) {
	const ms = millisecondNs
	rapid.Check(t, func(r *rapid.T) {
		algorithm := rapid.SampledFrom([]string{"token-bucket", "token-bucket", "leaky-bucket"}).Draw(r, "algorithm")
		burst, perSecond := int64(5), int64(1)
		spec := algorithm + " 5 1/s"
		for _, name := range []string{"a", "b"} {
			// Only a small tier that fills fast could refill a large one, so b is small.
			capacity := rapid.SampledFrom(map[string][]int64{"a": {100, 37}, "b": {5, 9}}[name]).Draw(r, "capacity")
			rate := rapid.SampledFrom([]int64{100, 1, 23}).Draw(r, "rate")
			burst, perSecond = max(burst, capacity), max(perSecond, rate)
			spec += fmt.Sprintf(" TIER %s %d %d/m", name, capacity, 60*rate)
		}
		type use struct{ at, units int64 }
		var uses []use
		var loan LoanTotals
		var cancellable []int
		ks, now := newKeyspace(t, Options{Shards: 1}), int64(t0)
		at(ks, now, func(tx *Tx) { define(r, tx, spec) })
		for range rapid.IntRange(30, 60).Draw(r, "steps") {
			now += rapid.SampledFrom([]int64{0, 0, 0, 50, 300, 1000}).Draw(r, "later") * ms
			tier := rapid.SampledFrom([]string{"", "a", "b", "unknown"}).Draw(r, "tier")
			cost := rapid.SampledFrom([]int64{1, 5, 20, 100}).Draw(r, "cost")
			at(ks, now, func(tx *Tx) {
				p := inTier(tx, tier)
				cost = min(cost, p.Limit.A)
				switch step := rapid.IntRange(0, 5).Draw(r, "step"); {
				case step == 0 && p.Kind == limit.KindBucket: // a borrower that spends its loan at once
					g, err := tx.Borrow(p, acmeKey, &Borrowing{ID: []byte("b"), Want: cost, LoanTotals: loan, TTL: 3600 * second})
					if err != nil || g.Lost {
						r.Fatalf("%+v, %v", g, err)
					}
					uses, loan.Used = append(uses, use{now, g.Total - loan.Used}), g.Total
				case step == 1 && len(cancellable) > 0:
					i := cancellable[0]
					cancellable, uses[i].units = cancellable[1:], 0
					if known, err := tx.Settle(acmeKey, fmt.Append(nil, i), 0); !known || err != nil {
						r.Fatalf("SETTLE: %v, %v", known, err)
					}
				case step == 2:
					uses = append(uses, use{now, cost * spend(r, tx, tier, cost, limit.Consume).Allowed})
				default:
					q := Request{Policy: p, Key: acmeKey, Cost: cost, ID: fmt.Append(nil, len(uses)), TTL: 3600 * second}
					if err := tx.Decide(&q, limit.Consume); err != nil {
						r.Fatal(err)
					}
					if q.Allowed > 0 {
						cancellable, uses = append(cancellable, len(uses)), append(uses, use{now, cost})
					}
				}
			})
		}
		for i, first := range uses {
			sum := int64(0)
			for _, u := range uses[i:] {
				sum += u.units
				if most := burst + perSecond*(u.at-first.at)/second; sum > most {
					r.Fatalf("%s: %d units within %d ms, want at most %d: %v", spec, sum, (u.at-first.at)/ms, most, uses)
				}
			}
		}
	})
}

func TestEveryAlgorithmKeepsItsCountAcrossTiers(t *testing.T) {
	for _, spec := range []string{
		"token-bucket 10 1/h TIER big 100 10/h", "leaky-bucket 10 1/h TIER big 100", "fixed-window 10 1h TIER big 100",
		"sliding-window 10 1h TIER big 100", "sliding-log 10 1h TIER big 100", "calendar-window 10 day TIER big 100",
		"calendar-window 10 lifetime TIER big 100", "concurrency 10 1h TIER big 100",
	} {
		at(newKeyspace(t, Options{}), t0, func(tx *Tx) {
			define(t, tx, spec)
			for i, step := range []struct {
				tier                            string
				cost, allowed, limit, remaining int64
			}{{"", 8, 1, 10, 2}, {"big", 52, 1, 100, 40}, {"", 1, 0, 10, -50}, {"typo", 1, 0, 10, -50}, {"big", 41, 0, 100, 40}, {"big", 40, 1, 100, 0}} {
				d, err := tx.Limit(inTier(tx, step.tier), acmeKey, step.cost, limit.Consume, fmt.Append(nil, i))
				if err != nil || d.Allowed != step.allowed || d.Limit != step.limit || d.Remaining != step.remaining {
					t.Errorf("%s: %+v gives %+v, %v", spec, step, d, err)
				}
				by, known := tx.LastChecked(tx.Policy(proName), acmeKey)
				if !known || by.Limit.A != step.limit {
					t.Errorf("%s: after %+v the last limit is %d, known %v", spec, step, by.Limit.A, known)
				}
			}
		})
	}
}

func TestARaiseOfABucketWithTiers(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, t0, func(tx *Tx) {
		define(t, tx, "10 1/d TIER big 100 10/d")
		spend(t, tx, "big", 100, limit.Consume)
		overrideAcme(t, tx, "x10 FOR 1h")
		if i, _ := tx.Inspect(acmeKey); i.Limit != (limit.Params{A: 1000, B: 100, C: dayNs}) || i.Used != 100 {
			t.Errorf("the spent bucket is %+v, want 100 of 1000 used at once", i)
		}
		if d := spend(t, tx, "big", 900, limit.Consume); d.Allowed != 1 || d.Remaining != 0 {
			t.Errorf("the added capacity: %+v", d)
		}
	})
	at(ks, t0+3600*second, func(tx *Tx) {
		if d := spend(t, tx, "big", 1, limit.Consume); d.Allowed != 0 || d.Remaining != 0 || d.WaitMs != dayNs/10/millisecondNs {
			t.Errorf("after the raise: %+v, want a spent bucket without debt", d)
		}
	})
}

// A bucket remembers at most 146 years of debt, and the rest must not come back under the faster tier.
func TestASlowTierForgetsNoTokens(t *testing.T) {
	at(newKeyspace(t, Options{}), t0, func(tx *Tx) {
		define(t, tx, "10 10/d TIER big 1000000 1000000/d")
		spend(t, tx, "big", 1_000_000, limit.Consume)
		for what, visit := range map[string]func(){
			"a check":       func() { spend(t, tx, "", 1, limit.Consume) },
			"a forced cost": func() { spend(t, tx, "", 1, limit.Force) },
			"a loan": func() {
				_, _ = tx.Borrow(inTier(tx, ""), acmeKey, &Borrowing{ID: []byte("b"), Want: 1})
			},
		} {
			visit()
			if d := spend(t, tx, "big", 1_000_000, limit.AtMost); d.Allowed != 0 {
				t.Errorf("after %s: %+v", what, d)
			}
		}
	})
}

func TestSettlingAfterADowngradeGivesAllBack(t *testing.T) {
	at(newKeyspace(t, Options{}), t0, func(tx *Tx) {
		define(t, tx, "10 1/h TIER big 100 10/h")
		q := Request{Policy: inTier(tx, "big"), Key: acmeKey, Cost: 80, ID: []byte("r"), TTL: second}
		if err := tx.Decide(&q, limit.Consume); err != nil {
			t.Fatal(err)
		}
		spend(t, tx, "", 1, limit.Consume)
		if known, err := tx.Settle(acmeKey, q.ID, 3); !known || err != nil {
			t.Fatal(known, err)
		}
		if d := spend(t, tx, "", 0, limit.Peek); d.Remaining != 7 {
			t.Errorf("%+v, want 7 left", d)
		}
	})
}

// A network with a faster limit would refill the bucket for callers elsewhere, and its counter must not depend on the tier.
func TestANetworksLimitUnderTiersHasOneCounterOfItsOwn(t *testing.T) {
	at(newKeyspace(t, Options{}), t0, func(tx *Tx) {
		define(t, tx, "10 1/s TIER big 100 1/s")
		office, _ := policy.ParseNetwork([]byte("10.0.0.0/8"))
		same := Override{Rule: policy.OtherLimit, Limit: limit.Params{A: 1000, B: 100, C: second}, Until: Forever}
		if err := tx.SetNetworkOverride(tx.Policy(proName), office, same); err != nil {
			t.Fatal(err)
		}
		for _, tier := range []string{"", "big"} {
			p := *inTier(tx, tier)
			p.From, _ = policy.ParseNetwork([]byte("10.1.2.3"))
			if counter := string(tx.CounterFor(&p, acmeKey)); counter != "pro:(10.0.0.0/8)acme" {
				t.Errorf("under %q the counter is %s", tier, counter)
			}
		}
	})
}
