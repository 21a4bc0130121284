package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestAlmostEmptyTableIsSmall(t *testing.T) {
	b := NewBudget(0)
	tab := New(Options{Budget: b, Track: true, Hash: goodHash})
	if err := store(tab, []byte("k"), bucketAt(second)); err != nil {
		t.Fatal(err)
	}
	if b.Used() > 6<<10 {
		t.Errorf("a table of one record takes %d bytes", b.Used())
	}
}

func TestPageIsFilledToTheLastSlot(t *testing.T) {
	tab := New(Options{Hash: goodHash})
	for i := range 33 {
		if err := store(tab, fmt.Appendf(nil, "%08d", i), bucketAt(second)); err != nil {
			t.Fatal(err)
		}
		if n := tab.slab.count[0]; n != uint32(1+i/32) {
			t.Fatalf("%d records of 32 bytes lie in %d pages", i+1, n)
		}
	}
}

func TestMemoryComesBack(t *testing.T) {
	for _, how := range []string{"expired", "deleted"} {
		b := NewBudget(0)
		tab := New(Options{Budget: b, Hash: goodHash})
		rnd := rand.New(rand.NewPCG(1, 2))
		var keys [][]byte
		for i := range 30_000 {
			key := append(fmt.Appendf(nil, "%d:", i), make([]byte, rnd.IntN(200))...)
			v := bucketAt(second)
			v.Limit.A = int64(i + 1) // each a limit of its own
			if err := tab.Put(tab.hash(key), key, NoRef, v); err != nil {
				t.Fatal(err)
			}
			keys = append(keys, key)
		}
		full := b.Used()
		switch how {
		case "expired":
			for tab.SweepPage(2*second) > 0 {
			}
		case "deleted":
			var v limit.Value
			for i, key := range keys {
				tab.Delete(tab.hash(key), tab.Get(tab.hash(key), key, &v), true)
				if i%3000 == 0 {
					mustCheck(t, tab)
				}
			}
		}
		mustCheck(t, tab)
		// The page table and the list of its free numbers stay.
		if b.Used() > full/50 || tab.Len() != 0 {
			t.Errorf("%s: %d bytes of %d for %d records", how, b.Used(), full, tab.Len())
		}
	}
}

func TestChurnDoesNotGrow(t *testing.T) {
	b := NewBudget(0)
	tab := New(Options{Budget: b, Track: true, Hash: goodHash})
	rnd := rand.New(rand.NewPCG(3, 4))
	peak := int64(0)
	for round := range 40 {
		now := int64(round) * second
		for i := range 3000 {
			key := append(fmt.Appendf(nil, "%d:%d:", round, i), make([]byte, rnd.IntN(300))...)
			v := bucketAt(now + second/2 + rnd.Int64N(second))
			v.Limit.A = now + int64(i) + 1
			if err := store(tab, key, v); err != nil {
				t.Fatal(err)
			}
		}
		for tab.SweepPage(now+second) > 0 {
		}
		drainAll(tab)
		if round < 10 {
			peak = max(peak, b.Used())
		} else if b.Used() > peak*11/10 {
			t.Fatalf("round %d: %d bytes, were %d", round, b.Used(), peak)
		}
	}
	mustCheck(t, tab)
}
