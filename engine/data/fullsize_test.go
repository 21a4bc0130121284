//go:build integration && !race

package data

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"pgregory.net/rapid"
)

func TestModelAtFullSize(t *testing.T) { compareValueWithModel(t, rapid.Check) }

// TestSlidingWindow turns a large sorted set over, as a limiter does.
func TestSlidingWindow(t *testing.T) {
	const members = 20_000
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	var o Object
	random := rand.New(rand.NewPCG(1, 2))
	step := func(i int) {
		edit(&o, SortedSet, func(v *Value) { v.Put(&Row{Score: float64(i), Text: fmt.Appendf(nil, "%020d", random.Uint64())}) })
		edit(&o, SortedSet, func(v *Value) { v.Remove(0, v.Len()-members) })
	}
	before := heap()
	for i := range 3 * members {
		step(i)
	}
	if used := heap() - before; used > o.Bytes()*11/10 || used < o.Bytes()*8/10 {
		t.Errorf("%d bytes of heap are counted as %d", used, o.Bytes())
	}
	o.Digest()
	step(3 * members)
	if n := stale(o.large.rows.node); n > 10 {
		t.Errorf("after one step, the digest reads %d nodes", n)
	}
}
