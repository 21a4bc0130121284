//go:build integration && !race

package data

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestDeepTrees grows and shrinks values beside a model. Snapshots stay as they were, and the digest follows the
// content, whatever shape the tree has.
func TestDeepTrees(t *testing.T) {
	for _, typ := range []Type{List, Set, SortedSet, Hash} {
		random, m, o, deepest := rand.New(rand.NewPCG(1, uint64(typ))), &model{typ: typ}, new(Object), 0
		for round := range 30 {
			before := o.Append(nil)
			was, _ := o.Digest()
			shared, ok := o.Share()
			for range 60 {
				edit(o, typ, func(v *Value) {
					row := Row{Text: fmt.Appendf(nil, "%-*d", 100+random.IntN(4)*200, random.IntN(2000))}
					switch at := random.IntN(len(m.rows) + 1); {
					case at > 0 && random.IntN(10) == 0:
						n := min(len(m.rows)-at, 1+random.IntN(3+round/22*150))
						v.Remove(at, n)
						m.rows = slices.Delete(m.rows, at, at+n)
					case typ == List:
						v.Insert(at, row.Text)
						m.rows = slices.Insert(m.rows, at, row)
					default:
						if typ == SortedSet {
							row.Score = float64(random.IntN(50))
						}
						v.Put(&row)
						m.put(row)
					}
				})
			}
			m.check(t, o.large)
			deepest = max(deepest, checkTree(t, &o.large.rows))
			if ok && !bytes.Equal(shared.Append(nil), before) {
				t.Fatalf("%v: a snapshot has changed", typ)
			}
			var loaded Object
			if _, err := loaded.Decode(o.Append(nil)); err != nil {
				t.Fatal(err)
			}
			got, _ := o.Digest()
			if want, _ := loaded.Digest(); got != want || got == was {
				t.Fatalf("%v: digest %x, want %x, before %x", typ, got, want, was)
			}
		}
		if deepest < 4 {
			t.Errorf("%v: only %d levels were tested", typ, deepest)
		}
	}
}

func TestManyTransactions(t *testing.T) {
	for _, typ := range []Type{List, Set, SortedSet, Hash} {
		for members, rounds := range map[int]int{25: 500, 110: 500, 3000: 50} {
			t.Run(fmt.Sprint(typ, members), func(t *testing.T) { checkTransactions(t, typ, members, rounds) })
		}
	}
}
