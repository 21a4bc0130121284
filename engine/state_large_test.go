package engine

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/limit"
)

// TestLargeValuesAreEncodedWithoutALock: to encode one takes as long as thousands of decisions. It is
// shown as it was all the same, also if it changes before or meanwhile.
func TestLargeValuesAreEncodedWithoutALock(t *testing.T) {
	ks := newKeyspace(t, Options{Track: true, Shards: 1})
	key := []byte("large")
	push := func() {
		tx := ks.Begin(t0)
		defer tx.End()
		v, _, err := tx.Open(key, data.List)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 1000 {
			v.Push(true, fmt.Append(nil, "element:", i))
		}
		if err := tx.Save(key); err != nil {
			t.Fatal(err)
		}
	}
	now := func() []byte {
		tx := ks.Begin(t0)
		defer tx.End()
		tx.Exists(key)
		return limit.AppendValue(nil, &tx.v)
	}
	for _, before := range []bool{false, true} {
		push()
		want := now()
		cut, view := ks.Cut(), freeze(t, ks)
		if before {
			push()
		}
		found := 0
		view.walk(1<<30, func() int { return 0 }, func(_ uint8, _ []byte, v *limit.Value) {
			found++
			push() // it would wait for ever if the lock was held
			if !bytes.Equal(limit.AppendValue(nil, v), want) {
				t.Errorf("changed before: %v: a view shows another value", before)
			}
		}, nil)
		if found != 1 {
			t.Errorf("a view shows %d values", found)
		}
		restored := restore(t, cut.Latest(), drain(cut, 100))
		tx := restored.Begin(t0)
		tx.Exists(key)
		if !bytes.Equal(limit.AppendValue(nil, &tx.v), want) {
			t.Errorf("changed before: %v: a cut shows another value", before)
		}
		tx.End()
	}
}
