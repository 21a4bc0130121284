package report

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestARowSetMatchesASortedSlice(t *testing.T) {
	orders := map[string]func(rng *rand.Rand, step int) uint64{
		"random":     func(rng *rand.Rand, _ int) uint64 { return rng.Uint64() },
		"ascending":  func(_ *rand.Rand, step int) uint64 { return uint64(step) },
		"descending": func(_ *rand.Rand, step int) uint64 { return ^uint64(step) },
		"equal":      func(rng *rand.Rand, _ int) uint64 { return rng.Uint64N(3) },
	}
	for name, sortKey := range orders {
		t.Run(name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 0))
			var set rowSet
			var want []row
			for step := range 8000 {
				insertPercent := []int{80, 10}[step/2000%2] // the set grows and empties twice
				r := row{sortKey: sortKey(rng, step), name: [16]byte{byte(step), byte(step >> 8)}}
				i, _ := slices.BinarySearchFunc(want, r, compareRows)
				var got []row
				set.ascend(r, func(next *row) bool {
					got = append(got, *next)
					return len(got) < 2*pageRows
				})
				if !slices.Equal(got, want[i:min(i+2*pageRows, len(want))]) {
					t.Fatalf("step %d: the rows from %v differ", step, r)
				}
				if len(want) == 0 || rng.IntN(100) < insertPercent {
					set.insert(r)
					want = slices.Insert(want, i, r)
				} else {
					i = rng.IntN(len(want))
					set.remove(want[i])
					want = slices.Delete(want, i, i+1)
				}
				var stored []row
				for p, page := range set.pages {
					stored = append(stored, page.rows...)
					if p > 0 && len(set.pages[p-1].rows)+len(page.rows) < pageRows/2 {
						t.Fatalf("step %d: pages %d and %d were not merged", step, p-1, p)
					}
				}
				if !slices.Equal(stored, want) {
					t.Fatalf("step %d: the set has %d rows, want %d", step, len(stored), len(want))
				}
			}
		})
	}
}
