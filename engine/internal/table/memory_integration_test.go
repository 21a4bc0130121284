//go:build integration && !race

package table

import (
	"fmt"
	"runtime"
	"testing"
)

func TestMemoryPerRecordAtEveryCount(t *testing.T) {
	const tables = 1
	for _, track := range []bool{false, true} {
		b := NewBudget(0)
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		ts := make([]*Table, tables)
		for i := range ts {
			ts[i] = New(Options{Budget: b, Track: track, Hash: goodHash})
		}
		worst, key := 0.0, make([]byte, 14)
		for n := 1; n <= 160_000; n++ {
			for i, tab := range ts {
				copy(key, fmt.Appendf(nil, "k:%012d", n*tables+i))
				if err := tab.Put(tab.hash(key), key, NoRef, bucketAt(second)); err != nil {
					t.Fatal(err)
				}
			}
			if n >= 15_000 && n%500 == 0 {
				if per := float64(b.Used()) / float64(n*tables); per > worst {
					worst = per
				}
				if track && n%5000 == 0 {
					for _, tab := range ts {
						drainAll(tab)
					}
				}
			}
		}
		t.Logf("track %v: at most %.1f bytes a record", track, worst)
		if bound := 56.0; (!track && worst > bound) || worst > bound+4 {
			t.Errorf("track %v: %.1f bytes a record, want at most %.0f and 4 for tracking", track, worst, bound)
		}
		runtime.GC()
		runtime.ReadMemStats(&after)
		grown, made := float64(after.HeapAlloc-before.HeapAlloc), float64(after.TotalAlloc-before.TotalAlloc)
		used := float64(b.Used())
		if grown > 1.03*used+1<<20 {
			t.Errorf("track %v: %.0f bytes in use, %.0f reserved", track, grown, used)
		}
		// What was allocated and let go again stays resident until the
		// garbage collector comes round. Keys and values of this test count too.
		own := float64(160_000 * tables * 96)
		if countAllocs && made > 1.10*used+own+1<<20 {
			t.Errorf("track %v: %.0f bytes allocated for %.0f in use: growth makes garbage", track, made, used)
		}
		for _, tab := range ts {
			mustCheck(t, tab)
			tab.Close()
		}
		if b.Used() != 0 {
			t.Errorf("%d bytes reserved after Close", b.Used())
		}
	}
}
