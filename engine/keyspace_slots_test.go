package engine

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/slot"
)

func TestInstallCopiesWholeValuesBesideAFrozenView(t *testing.T) {
	const now = 1e18
	source, target := newKeyspace(t, Options{}), newKeyspace(t, Options{})
	everyKind(t, source, now, 2)
	everyKind(t, target, now, 1)
	before, view := hashOfState(t, target), freeze(t, target)

	chunk, deletes := source.ExportPolicies(nil), []byte(nil)
	source.Walk(func(db uint8, key []byte) { deletes = AppendDelete(deletes, db, key) })
	_ = VisitChunk(deletes, func(c *Change) error {
		chunk = source.Export(chunk, c.DB, c.Key)
		return nil
	})
	for range 2 { // a copy may be repeated
		if err := target.Install(now, chunk); err != nil {
			t.Fatal(err)
		}
	}
	if view.Hash() != before {
		t.Error("the view has changed")
	}
	if got := hashOfState(t, target); got != hashOfState(t, source) || got == before {
		t.Error("the target differs from the source")
	}
	if err := target.Install(now, deletes); err != nil || target.Begin(now).Count() != 0 {
		t.Errorf("after the deletes: %d keys, %v", target.Begin(now).Count(), err)
	}
}

func TestWalksShowOnlyOwnedKeysDuringAMove(t *testing.T) {
	ks := newKeyspace(t, Options{})
	tx := ks.Begin(1)
	defer tx.End()
	for _, key := range []string{"mine", "incoming"} {
		if err := tx.Set([]byte(key), []byte("v"), Forever); err != nil {
			t.Fatal(err)
		}
	}
	owns := &slot.Ownership{Moving: true}
	owns.Slots.Add(slot.Of([]byte("mine")))
	tx.Confine(owns)
	var keys []string
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = tx.Scan(cursor, 10, func(key []byte, _ string) { keys = append(keys, string(key)) })
	}
	if !slices.Equal(keys, []string{"mine"}) || tx.Count() != 1 {
		t.Errorf("got %v, and a count of %d", keys, tx.Count())
	}
	for n := range 2 {
		if key := string(tx.RandomKey(func(of int) int { return min(n, of-1) })); key != "mine" {
			t.Errorf("a random key: %q", key)
		}
	}
}
