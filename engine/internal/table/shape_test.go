package table

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// valuesOfEveryShape are one of each kind, and one of each that is banned.
func valuesOfEveryShape() (all []limit.Value) {
	for k := limit.KindBucket; k <= limit.KindLeases; k++ {
		v := limit.Value{Kind: k, Limit: limit.Params{A: 10, C: second}}
		switch k {
		case limit.KindBucket, limit.KindLeak:
			v.Limit.B, v.W[0] = 1, 9*second
		case limit.KindFixed, limit.KindSliding:
			v.W = [3]int64{8 * second, 1, 0}
		}
		all = append(all, v)
		v.Ban = 9 * second
		all = append(all, v)
	}
	return all
}

// TestEveryShapeFitsUnderAnyKey fails when a value of some shape has no slot under the
// longest key, or when what is written over it in another shape loses the key.
func TestEveryShapeFitsUnderAnyKey(t *testing.T) {
	for _, n := range []int{1, 3, 100, MaxKey - 9, MaxKey - 8, MaxKey - 1, MaxKey} {
		key := bytes.Repeat([]byte("k"), n)
		tab := New(Options{Track: true, Hash: goodHash})
		for _, first := range valuesOfEveryShape() {
			for _, next := range valuesOfEveryShape() {
				for _, v := range []limit.Value{first, next} {
					want := stateOf(&v)
					if err := store(tab, key, &v); err != nil {
						t.Fatal(err)
					}
					var got limit.Value
					tab.Get(tab.hash(key), key, &got)
					if stateOf(&got) != want {
						t.Fatalf("%d bytes: %+v comes back as %+v", n, v, got)
					}
				}
			}
		}
		mustCheck(t, tab)
	}
}

// TestABanGoesAtTheMemoryLimit fails when a record cannot lose its ban, or have another,
// because there is no memory: neither takes any.
func TestABanGoesAtTheMemoryLimit(t *testing.T) {
	key := []byte("key")
	for _, v := range valuesOfEveryShape() {
		if v.Ban == 0 || holdsObject(v.Kind) {
			continue
		}
		tab := New(Options{Hash: goodHash, Budget: NewBudget(0)})
		if err := store(tab, key, &v); err != nil {
			t.Fatal(err)
		}
		tab.acct.budget.SetMax(1)
		for _, until := range []int64{10 * second, 0} {
			v.Ban = until
			if err := store(tab, key, &v); err != nil {
				t.Errorf("kind %v, banned until %d: %v", v.Kind, until, err)
			}
		}
		long := bytes.Repeat([]byte("k"), 3000)
		if err := store(tab, long, &v); !errors.Is(err, ErrFull) {
			t.Errorf("the limit does not hold: %v", err)
		}
		mustCheck(t, tab)
	}
}

// TestLeasesThatEndAreCounted fails when one is counted that was released or renewed, or
// one is not that ran out, be it dropped by another or swept.
func TestLeasesThatEndAreCounted(t *testing.T) {
	tab, key, p := New(Options{Hash: goodHash}), []byte("key"), limit.Params{A: 10, C: second}
	for _, c := range []limit.LeaseChange{
		{ID: []byte("a"), Cost: 1, Expiry: 10},
		{ID: []byte("b"), Cost: 1, Expiry: 10},
		{ID: []byte("c"), Cost: 1, Expiry: 10},
		{Now: 1, ID: []byte("a")},
		{Now: 2, ID: []byte("b"), Cost: 1, Expiry: 20},
		{Now: 10, ID: []byte("d"), Cost: 1, Expiry: 20}, // c has run out
	} {
		if err := tab.ChangeObject(tab.hash(key), key, tab.Find(tab.hash(key), key), limit.KindLeases, p, &limit.Change{Lease: c}); err != nil {
			t.Fatal(err)
		}
	}
	if tab.Ended() != 1 {
		t.Errorf("%d have ended, want 1", tab.Ended())
	}
	if tab.SweepPage(20) != 1 || tab.Ended() != 3 {
		t.Errorf("%d have ended after the sweep, want 3", tab.Ended())
	}
}
