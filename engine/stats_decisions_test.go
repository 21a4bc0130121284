package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// TestCountsOutliveTheirPolicy fails when the decisions of a policy that was deleted are
// counted as those of none, which looks like a flood, or are lost from the sum.
func TestCountsOutliveTheirPolicy(t *testing.T) {
	ks := newKeyspace(t, Options{})
	one := policy.Policy{Name: "one", Kind: limit.KindFixed, Limit: limit.Params{A: 1, C: 3600e9}, Scale: 100}
	tx := ks.Begin(1e18)
	defer tx.End()
	if err := tx.SetPolicy(one); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		if _, err := tx.Limit(tx.Policy([]byte("one")), []byte("k"), 1, limit.Consume, nil); err != nil {
			t.Fatal(err)
		}
	}
	tx.DeletePolicy([]byte("one"))
	one.Name = "two" // in the place of the first
	if err := tx.SetPolicy(one); err != nil {
		t.Fatal(err)
	}
	if s := ks.Stats(1e18); s.Allowed != 1 || s.Refused != 4 || s.Unnamed != [2]int64{} {
		t.Errorf("%d allowed, %d refused, of no policy %d", s.Allowed, s.Refused, s.Unnamed)
	}
	if s := ks.PolicyStats(); len(s) != 1 || s[0] != (PolicyStats{Name: "two"}) {
		t.Errorf("the new policy begins with %+v", s)
	}
	ks.Reset()
	if s := ks.Stats(0); s.Allowed+s.Refused != 0 {
		t.Errorf("after Reset %d decisions are counted", s.Allowed+s.Refused)
	}
}

// TestLeasesThatRanOutAreCounted whoever removes them: the next who asks, the next who
// asks too late for any to be left, effects. Those that were released
// are not.
func TestLeasesThatRanOutAreCounted(t *testing.T) {
	l := limit.LeaseLimit{Limit: 2, TTL: 1e9}
	acquire := func(t *testing.T, tx *Tx, id string) {
		t.Helper()
		if r, err := tx.Acquire([]byte("k"), l, 1, limit.Consume, []byte(id)); err != nil || r.Allowed != 1 {
			t.Fatalf("%s: %+v, %v", id, r, err)
		}
	}
	const t0 = int64(1e18)
	for name, at := range map[string][]int64{"one of two": {0, 5e8, 1e9}, "the last": {0, 0, 1e9}} {
		t.Run(name, func(t *testing.T) {
			ks, replicated := newKeyspace(t, Options{}), newKeyspace(t, Options{})
			for i, after := range at {
				id := fmt.Sprint("holder ", i)
				tx := ks.Begin(t0 + after)
				acquire(t, tx, id)
				tx.End()
				o := replicated.NewOverlay()
				acquire(t, o.Begin(t0+after), id)
				if err := replicated.Apply(o.Now(), o.Append(nil)); err != nil {
					t.Fatal(err)
				}
			}
			want := int64(1)
			if name == "the last" {
				want = 2
			}
			for where, ks := range map[string]*Keyspace{"directly": ks, "by effects": replicated} {
				if n := ks.Stats(t0 + 1e9).Ended; n != want {
					t.Errorf("%s: %d leases have ended, want %d", where, n, want)
				}
				tx := ks.Begin(t0 + 1e9)
				if ok, err := tx.Release([]byte("k"), []byte("holder 2")); !ok || err != nil {
					t.Errorf("%s: %t, %v", where, ok, err)
				}
				tx.End()
				if n := ks.Stats(t0 + 1e9).Ended; n != want {
					t.Errorf("%s: a lease that was released counts as one that ran out", where)
				}
			}
		})
	}
}
