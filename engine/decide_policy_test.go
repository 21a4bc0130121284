package engine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"pgregory.net/rapid"
)

// TestTheWaitOfALimitAllIsExact fails when a refused LimitAll would pass before what it has
// to wait for, or not pass then. It needs no oracle: it asks again at both times.
func TestTheWaitOfALimitAllIsExact(t *testing.T) {
	waited := 0
	rapid.Check(t, func(rt *rapid.T) {
		ks, now := newKeyspace(t, Options{Shards: 4}), t0
		all := make([]Request, rapid.IntRange(1, 6).Draw(rt, "limits"))
		for i := range all {
			p := drawPolicy(rt, "")
			p.Ban = policy.Ban{}
			under := NewPolicy(p)
			all[i] = Request{Policy: &under, Key: fmt.Append(nil, i), Cost: rapid.Int64Range(0, 4).Draw(rt, "cost"), ID: []byte("new")}
		}
		for round := range 10 {
			now += rapid.SampledFrom([]int64{0, 1, 70_000_001, 500_000_000}).Draw(rt, "passes")
			tx := ks.Begin(now)
			for _, r := range all {
				_, err := tx.Limit(r.Policy, r.Key, rapid.Int64Range(0, 3).Draw(rt, "before"), limit.Consume, fmt.Append(nil, round))
				if err != nil && err != limit.ErrLeaseCost {
					rt.Fatal(err)
				}
			}
			at, err := tx.LimitAll(all)
			tx.End()
			if err != nil {
				return // "new" is there with another cost
			}
			wait := int64(0)
			for _, r := range all {
				if r.Allowed == 0 && r.WaitMs < 0 {
					return
				}
				if r.Allowed == 0 {
					wait = max(wait, r.WaitMs)
				}
			}
			if (at >= 0) != (wait > 0) {
				rt.Fatalf("refused by %d, to wait %d ms: %+v", at, wait, all)
			}
			if at < 0 {
				continue
			}
			waited++
			f := freeze(t, ks)
			chunk, _ := f.Append(nil, 1<<30)
			for _, early := range []int64{0, 1} {
				then := restore(t, f.Latest(), [][]byte{chunk}).Begin(now + (wait-early)*1_000_000)
				again := slices.Clone(all)
				if at, err := then.LimitAll(again); (at >= 0) != (early > 0) || err != nil {
					rt.Fatalf("%d ms before its time: refused by %d, %v\n%+v, first\n%+v", early, at, err, again, all)
				}
			}
		}
	})
	if waited < 20 {
		t.Errorf("only %d were refused for a time", waited)
	}
}

// TestPolicyStatsCountEachDecisionOnce fails when a decision is missing in the counts, is in
// two of them, or counts before it is known to hold.
func TestPolicyStatsCountEachDecisionOnce(t *testing.T) {
	ban := policy.Ban{After: 2, Within: 3600 * second, For: 3600 * second}
	set := []policy.Policy{
		{Name: "bans", Kind: limit.KindBucket, Limit: still(2).Params(), Scale: 100, Ban: ban},
		{Name: "less", Kind: limit.KindFixed, Limit: limit.Params{A: 10, C: 3600 * second}, Scale: 50},
		{Name: "quiet", Kind: limit.KindBucket, Limit: still(10).Params(), Scale: 100},
		{Name: "watches", Kind: limit.KindBucket, Limit: still(2).Params(), Scale: 100, Shadow: true},
	}
	ask := func(t *testing.T, tx *Tx) {
		for _, p := range set[:2] {
			for range 9 {
				if _, err := tx.Limit(tx.Policy([]byte(p.Name)), []byte(p.Name), 1, limit.Consume, nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		inline := NewPolicy(policy.Policy{Kind: limit.KindLeases, Limit: limit.Params{A: 4, C: second}, Scale: 100})
		for _, m := range []limit.Mode{limit.Consume, limit.Peek} {
			if _, err := tx.Limit(&inline, []byte("inline"), 3, m, []byte("id")); err != nil {
				t.Fatal(err)
			}
		}
		all := []Request{
			{Policy: tx.Policy([]byte("watches")), Key: []byte("w"), Cost: 2},
			{Policy: tx.Policy([]byte("quiet")), Key: []byte("q"), Cost: 4},
			{Policy: tx.Policy([]byte("less")), Key: []byte("free"), Cost: 0},
		}
		for _, want := range []int{-1, -1, 1} {
			if at, err := tx.LimitAll(all); at != want || err != nil {
				t.Fatalf("refused by %d, %v, want %d", at, err, want)
			}
		}
	}
	want := []PolicyStats{
		{"bans", PolicyCounts{Allowed: 2, Refused: 1, Banned: 6, Units: 2, Near: 1, Bans: 1}},
		{"concurrency", PolicyCounts{Allowed: 1, Units: 3}},
		{"less", PolicyCounts{Allowed: 5, Reduced: 4, Units: 5, Near: 1}},
		{"quiet", PolicyCounts{Allowed: 2, Refused: 1, Units: 8}},
		{"watches", PolicyCounts{Allowed: 1, Shadowed: 1, Units: 2, Near: 1}},
	}
	check := func(t *testing.T, ks *Keyspace, want []PolicyStats) {
		t.Helper()
		if got := ks.PolicyStats(); !slices.Equal(got, want) {
			t.Errorf("counted\n%+v, want\n%+v", got, want)
		}
	}
	for where, run := range map[string]func(*testing.T, *Keyspace){
		"directly": func(t *testing.T, ks *Keyspace) {
			tx := ks.Begin(t0)
			defer tx.End()
			ask(t, tx)
		},
		"in an overlay": func(t *testing.T, ks *Keyspace) {
			o := ks.NewOverlay()
			for range 2 { // the first time it was not agreed on
				ask(t, o.Begin(t0))
			}
			check(t, ks, []PolicyStats{{Name: "bans"}, {Name: "less"}, {Name: "quiet"}, {Name: "watches"}})
			if err := ks.Apply(t0, o.Append(nil)); err != nil {
				t.Fatal(err)
			}
			o.AddCounts()
		},
	} {
		t.Run(where, func(t *testing.T) {
			ks := newKeyspace(t, Options{})
			tx := ks.Begin(t0)
			for _, p := range set {
				if err := tx.SetPolicy(p); err != nil {
					t.Fatal(err)
				}
			}
			run(t, ks)
			check(t, ks, want)
			if s := ks.Stats(t0); s.Allowed != 12 || s.Refused != 12 || s.Unnamed != [2]int64{} {
				t.Errorf("%d were allowed and %d refused, %v without a policy", s.Allowed, s.Refused, s.Unnamed)
			}

			// A policy that is changed goes on counting, another of its name begins anew.
			if err := tx.SetPolicy(set[3]); err != nil || !tx.DeletePolicy([]byte("less")) {
				t.Fatal(err)
			}
			check(t, ks, slices.Delete(slices.Clone(want), 2, 3))
			if err := tx.SetPolicy(set[1]); err != nil {
				t.Fatal(err)
			}
			anew := slices.Clone(want)
			anew[2].PolicyCounts = PolicyCounts{}
			check(t, ks, anew)
			if s := ks.Stats(t0); s.Allowed != 12 || s.Refused != 12 {
				t.Errorf("%d were allowed and %d refused: the sum has changed", s.Allowed, s.Refused)
			}
		})
	}
}
