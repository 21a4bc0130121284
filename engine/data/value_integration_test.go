//go:build integration && !race

package data

import (
	"fmt"
	"slices"
	"testing"
)

// TestLargeValues changes values of several MiB.
func TestLargeValues(t *testing.T) {
	for _, typ := range []Type{List, Set, SortedSet, Hash} {
		var v Value
		v.Open(typ, nil)
		m := &model{typ: typ}
		for i := range 4000 {
			r := Row{Text: fmt.Appendf(nil, "%05d%01000d", i*7919%10_000, i)}
			if typ == SortedSet {
				r.Score = float64(i % 100)
			}
			if typ == List {
				at := i * 7919 % (i + 1)
				v.Insert(at, r.Text)
				m.rows = slices.Insert(m.rows, at, r)
			} else {
				v.Put(&r)
				m.put(r)
			}
		}
		m.check(t, &v)
		v.Remove(500, 3000)
		m.rows = slices.Delete(m.rows, 500, 3500)
		m.check(t, &v)
	}
}
