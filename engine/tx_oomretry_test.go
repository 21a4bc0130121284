//go:build !race

package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/data"
)

// interrupted lets another client in when the transaction first releases its lock.
type interrupted struct {
	backing
	other func()
}

func (i *interrupted) releaseLocks() {
	i.backing.releaseLocks()
	i.other()
	i.other = func() {}
}

func TestReclaimingLosesNoConcurrentWrite(t *testing.T) {
	key, element := []byte("list"), make([]byte, 2<<20)
	incr := func(tx *Tx) (int, error) {
		n, err := tx.Add(key, 1)
		return int(n), err
	}
	push := func(tx *Tx) (int, error) {
		v, _, _ := tx.Open(key, data.List)
		v.Push(false, element)
		return v.Len(), tx.Save(key)
	}
	for name, c := range map[string]struct {
		add func(*Tx) (int, error)
		had int
	}{"new number": {incr, 0}, "new list": {push, 0}, "large list": {push, 200}} {
		t.Run(name, func(t *testing.T) {
			ks := newKeyspace(t, Options{Shards: 4})
			fillLarge(t, ks, "list", c.had)
			tx := ks.Begin(t0)
			tx.Select(1) // a table frees its own expired keys without reclaim
			for i := range 16 {
				if err := tx.Set(fmt.Append(nil, i), element[:512<<10], t0+second); err != nil {
					t.Fatal(err)
				}
			}
			tx.End()
			ks.SetMaxMemory(ks.UsedMemory())
			add := func(tx *Tx) int {
				defer tx.End()
				n, err := c.add(tx)
				if err != nil {
					t.Error(err)
				}
				return n
			}
			var other int
			tx = ks.Begin(t0 + second)
			tx.b = &interrupted{tx.b, func() { other = add(ks.Begin(t0)) }}
			if n := add(tx); min(n, other) != c.had+1 || max(n, other) != c.had+2 {
				t.Errorf("two additions to %d return %d and %d", c.had, n, other)
			}
		})
	}
}

func TestReclaimingKeepsWhatATransactionHasChanged(t *testing.T) {
	ks := patching(t)
	fillLarge(t, ks, "list", 200)
	ks.SetMaxMemory(2 * ks.UsedMemory())
	ks.Atomic(ks.NewOverlay(), t0+largeLife/2, func(tx *Tx) bool {
		changeLarge(t, tx, "list", 0, true)
		ks.Advance(t0 + largeLife + second) // as another transaction does, without a lock
		if err := tx.Set([]byte("huge"), make([]byte, 2<<20), Forever); err != ErrOOM {
			t.Errorf("Set: %v", err)
		}
		return true
	})
	tx := ks.Begin(t0)
	defer tx.End()
	if v, _, _ := tx.Open([]byte("list"), data.List); v.Len() != 201 {
		t.Errorf("%d elements, want 201", v.Len())
	}
}
