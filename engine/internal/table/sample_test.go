package table

import (
	"strconv"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestSampleReadsABoundedNumberOfDistinctRecords(t *testing.T) {
	tab := New(Options{Hash: goodHash})
	for _, size := range []int{0, 1, 64, 1500, 10_000} {
		for tab.Len() < size {
			if err := store(tab, []byte(strconv.Itoa(tab.Len())), bucketAt(second)); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range []int{1, 64, 1500} {
			calls := 0
			seen := map[string]bool{}
			tab.Sample(n, func(key []byte, _ *limit.Value) {
				calls++
				seen[string(key)] = true
			})
			if calls != len(seen) || calls < min(n, size) || calls >= n+lineWords {
				t.Errorf("a sample of %d from %d records made %d calls for %d keys", n, size, calls, len(seen))
			}
		}
	}
}
