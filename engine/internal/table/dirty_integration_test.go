//go:build integration && !race

package table

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// Keys that come and go, each alone in its page, whose flags go with it, must
// not be listed each time: not one key, nor two that take turns at the page
// that is kept for the next.
func TestListOfChangesFollowsTheRecords(t *testing.T) {
	for name, keys := range map[string][][]byte{
		"one key":             {[]byte("k")},
		"two sizes in turn":   {[]byte("k"), bytes.Repeat([]byte("k"), 50)},
		"small and large":     {[]byte("k"), bytes.Repeat([]byte("l"), 1000), bytes.Repeat([]byte("m"), 4000)},
		"beside one that is":  {[]byte("k"), bytes.Repeat([]byte("stays"), 9)},
		"after many, at once": nil,
	} {
		b := NewBudget(0)
		tab := New(Options{Budget: b, Track: true, Hash: goodHash})
		if keys == nil {
			for i := range 20_000 {
				keys = append(keys, fmt.Append(nil, i))
				if err := store(tab, keys[i], bucketAt(second)); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i := range 20_000 {
			if err := store(tab, keys[i%len(keys)], bucketAt(second)); err != nil {
				t.Fatal(err)
			}
			if name == "beside one that is" && i%2 == 1 {
				continue
			}
			remove(tab, keys[i%len(keys)])
			if most := 2*tab.Len() + 2*pruneSlack; len(keys) < 20_000 && tab.Dirty() > most {
				t.Fatalf("%s: %d changes listed for %d records", name, tab.Dirty(), tab.Len())
			}
			if i%500 == 0 {
				mustCheck(t, tab)
			}
		}
		if most := 2*tab.Len() + 3*pruneSlack; tab.Dirty() > most {
			t.Errorf("%s: %d changes listed at the end, for %d records", name, tab.Dirty(), tab.Len())
		}
		mustCheck(t, tab)
	}
}

// What is pruned must not be missing from a drain, whenever the cut is made.
func TestPrunedListLosesNothing(t *testing.T) {
	rnd := rand.New(rand.NewPCG(9, 10))
	tab := New(Options{Track: true, Hash: goodHash})
	key := func() []byte {
		i := rnd.IntN(300)
		return append(fmt.Append(nil, i, ":"), make([]byte, i%5*300)...)
	}
	live, file := map[string]int64{}, map[string]int64{}
	pruned, cutInRound := 0, 0
	for cut := range 200 {
		// Mostly writes and mostly deletions in turn, so that the list is long
		// for what is there.
		steps := rnd.IntN(3000)
		for i := range steps {
			if tab.dirty.prune > 0 {
				pruned++
			}
			k := key()
			if few := 1 + i/400%2*8; rnd.IntN(10) < few {
				remove(tab, k)
				delete(live, string(k))
				continue
			}
			at := rnd.Int64N(second)
			if err := store(tab, k, bucketAt(at)); err != nil {
				t.Fatal(err)
			}
			live[string(k)] = at
		}
		mustCheck(t, tab)
		if tab.dirty.prune > 0 {
			cutInRound++
		}
		tab.Cut()
		mustCheck(t, tab)
		for tab.DrainSome(50, func(k []byte, v *limit.Value) { file[string(k)] = v.W[0] }, nil, func(k []byte) { delete(file, string(k)) }) {
		}
		if len(file) != len(live) {
			t.Fatalf("cut %d: %d records drained, there are %d", cut, len(file), len(live))
		}
		for k, at := range live {
			if file[k] != at {
				t.Fatalf("cut %d: %.9q is drained as %d, is %d", cut, k, file[k], at)
			}
		}
	}
	if pruned < 1000 || cutInRound < 5 {
		t.Errorf("%d calls within a round, %d cuts: this proves little", pruned, cutInRound)
	}
}
