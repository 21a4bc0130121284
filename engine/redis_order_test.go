//go:build !race

package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

var orderedKey = []byte("ordered")

// toggleRow removes the row with that text from the value under orderedKey, or adds it if there is none.
func toggleRow(t *testing.T, tx *Tx, typ data.Type, text string) {
	t.Helper()
	v, _, _ := tx.Open(orderedKey, typ)
	if rank, found := v.Rank([]byte(text)); found {
		v.Remove(rank, 1)
	} else {
		v.Put(&data.Row{Text: []byte(text)})
	}
	if err := tx.Save(orderedKey); err != nil {
		t.Fatal(err)
	}
}

func listRows(ks *Keyspace, typ data.Type) (texts []string, mark uint64) {
	tx := ks.Begin(t0)
	defer tx.End()
	v, _, _ := tx.Open(orderedKey, typ)
	v.EachInOrder(func(row *data.Row) { texts = append(texts, string(row.Text)) })
	return texts, tx.Mark(orderedKey)
}

func TestOnlyAnOrderedValueNeedsItsLevel(t *testing.T) {
	for _, typ := range []data.Type{data.Hash, data.Set} {
		ks := patching(t)
		for _, step := range []struct {
			storedLevel int
			add, want   []string
		}{
			{limit.KindData.Level(), []string{"2", "4"}, []string{"2", "4"}},
			{policy.DefaultsLevel, []string{"c", "a"}, []string{"2", "4", "c", "a"}},
		} {
			o := ks.NewOverlay()
			tx := o.Begin(t0)
			for _, text := range step.add {
				toggleRow(t, tx, typ, text)
			}
			if err := ks.Apply(t0, o.Append(nil)); err != nil {
				t.Fatal(err)
			}
			if got, _ := listRows(ks, typ); !slices.Equal(got, step.want) {
				t.Errorf("%v: got %q, want %q", typ, got, step.want)
			}
			cut := ks.Cut()
			drain(cut, 1<<20)
			encodedLevel := limit.LevelOf(ks.Export(nil, 0, orderedKey)[3+len(orderedKey):])
			got := []int{cut.Level(), ks.LevelOf(0, orderedKey), encodedLevel}
			if slices.Min(got) != step.storedLevel || slices.Max(got) != step.storedLevel {
				t.Errorf("%v of %q: a checkpoint, a slot move and the encoding need levels %v, want %d", typ, step.want, got, step.storedLevel)
			}
		}
	}
}

// The value grows from a single page to several, and on beyond the size at which it drops its order.
func TestInsertionOrderIsTheSameInEveryCopy(t *testing.T) {
	for _, typ := range []data.Type{data.Hash, data.Set} {
		random := rand.New(rand.NewPCG(1, uint64(typ)))
		direct, atomic, replica := patching(t), patching(t), patching(t)
		var want []string
		var checkpoints [][]byte
		for step := 0; len(want) < 700; step++ {
			var texts []string
			for range 1 + random.IntN(20) {
				text := fmt.Sprint("row:", random.IntN(4000))
				if len(want) > 1 && random.IntN(4) == 0 {
					text = want[random.IntN(len(want))]
				}
				texts = append(texts, text)
				if i := slices.Index(want, text); i >= 0 {
					want = slices.Delete(want, i, i+1)
				} else {
					want = append(want, text)
				}
			}
			toggleAll := func(tx *Tx) {
				for _, text := range texts {
					toggleRow(t, tx, typ, text)
				}
			}
			toggleAroundRollback := func(tx *Tx) bool {
				tx.Savepoint(func() bool { toggleAll(tx); return true })
				tx.Savepoint(func() bool { toggleAll(tx); return false })
				return true
			}
			tx := direct.Begin(t0)
			toggleAll(tx)
			tx.End()
			atomic.Atomic(atomic.NewOverlay(), t0, toggleAroundRollback)
			o := replica.NewOverlay()
			toggleAroundRollback(o.Begin(t0))
			if err := replica.Apply(t0, o.Append(nil)); err != nil {
				t.Fatal(err)
			}
			checkpoints = append(checkpoints, drain(direct.Cut(), 1<<20)...)

			first, firstMark := listRows(direct, typ)
			if len(want) <= 512 && !slices.Equal(first, want) {
				t.Fatalf("%v, step %d: got %q, want %q", typ, step, first, want)
			}
			copies := map[string]*Keyspace{"a transaction": atomic, "a write set": replica}
			if step%10 == 0 || len(want) >= 700 {
				copies["checkpoints"] = restore(t, t0, checkpoints)
			}
			for name, ks := range copies {
				if got, mark := listRows(ks, typ); !slices.Equal(got, first) || mark != firstMark {
					t.Fatalf("%v, step %d: the value differs after %s", typ, step, name)
				}
			}
		}
	}
}

func TestWatchNoticesANewOrder(t *testing.T) {
	for _, rows := range []int{2, 300} {
		ks := patching(t)
		tx := ks.Begin(t0)
		for i := range rows {
			toggleRow(t, tx, data.Set, fmt.Sprint("row:", i))
		}
		before := tx.Mark(orderedKey)
		toggleRow(t, tx, data.Set, "row:0")
		toggleRow(t, tx, data.Set, "row:0")
		if tx.Mark(orderedKey) == before {
			t.Errorf("a set of %d members has the same mark in another order", rows)
		}
		tx.End()
	}
}
