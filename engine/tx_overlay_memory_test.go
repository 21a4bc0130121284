//go:build !race

package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// TestTheOverlayDoesNotAllocate pins refusals, and writes once it is warm.
func TestTheOverlayDoesNotAllocate(t *testing.T) {
	const now = int64(1e18)
	l := limit.BucketLimit{Capacity: 1, Rate: rate(t, "1/d")}
	w := limit.WindowLimit{Limit: 1, Period: 1e12}
	keys := make([][]byte, 100)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "key %d", i)
	}
	for what, decide := range map[string]func(tx *Tx, key []byte, at int64, m limit.Mode){
		"bucket": func(tx *Tx, key []byte, _ int64, m limit.Mode) { _, _ = tx.Throttle(key, l, 1, m) },
		"sliding": func(tx *Tx, key []byte, _ int64, m limit.Mode) {
			_, _ = tx.Window(limit.KindSliding, key, w, 1, m)
		},
		"log": func(tx *Tx, key []byte, _ int64, m limit.Mode) { _, _ = tx.Window(limit.KindLog, key, w, 1, m) },
	} {
		ks := newKeyspace(t, Options{})
		o := ks.NewOverlay()
		buf := make([]byte, 0, 64<<10)
		run := func(at int64, m limit.Mode) {
			tx := o.Begin(at)
			for _, k := range keys {
				decide(tx, k, at, m)
			}
			buf = o.Append(buf[:0])
		}
		none := func(of string, m limit.Mode) {
			run(now+1, m)
			if n := testing.AllocsPerRun(50, func() { run(now+1, m) }); n > 0 {
				t.Errorf("%s, %s: %v allocations", what, of, n)
			}
		}
		none("new", limit.Consume)
		run(now, limit.Consume)
		if err := ks.Apply(now, buf); err != nil {
			t.Fatal(err)
		}
		none("written again", limit.Force)
		none("refused", limit.Consume)
		for _, c := range o.copies {
			for _, v := range c.all {
				if v.Bytes() > new(limit.Log).Bytes() {
					t.Errorf("%s: an empty overlay keeps %d bytes of a committed log", what, v.Bytes())
				}
			}
		}
		if len(buf) > 0 || o.Writes() > 0 {
			t.Errorf("%s: refusals are %d writes and have %d bytes of effects", what, o.Writes(), len(buf))
		}
	}
}

// TestDecisionsOfTheOverlayAreCountedOnce fails when what was run again counts twice,
// or what holds does not count.
func TestDecisionsOfTheOverlayAreCountedOnce(t *testing.T) {
	ks := newKeyspace(t, Options{})
	o := ks.NewOverlay()
	l := limit.BucketLimit{Capacity: 2, Rate: rate(t, "1/d")}
	for range 2 {
		tx := o.Begin(1e18)
		for range 5 {
			if _, err := tx.Throttle([]byte("k"), l, 1, limit.Consume); err != nil {
				t.Fatal(err)
			}
		}
		if s := ks.Stats(1e18); s.Allowed+s.Refused != 0 {
			t.Errorf("%d are counted before they are known to hold", s.Allowed+s.Refused)
		}
	}
	o.AddCounts()
	if s := ks.Stats(1e18); s.Allowed != 2 || s.Refused != 3 {
		t.Errorf("%d were allowed and %d refused, want 2 and 3", s.Allowed, s.Refused)
	}
}

// TestALogGrowsWithinTheLimit fails when what a sliding log's ring takes is not
// asked for.
func TestALogGrowsWithinTheLimit(t *testing.T) {
	ks := newKeyspace(t, Options{MaxMemory: 256 << 10, Shards: 1})
	o := ks.NewOverlay()
	w := limit.WindowLimit{Limit: 1_000_000, Period: 1e15}
	for i := range int64(100_000) {
		now := 1e18 + i
		_, err := o.Begin(now).Window(limit.KindLog, []byte("k"), w, 1, limit.Consume)
		if errors.Is(err, ErrOOM) {
			if i < 1000 {
				t.Errorf("refused after %d entries", i)
			}
			return
		}
		if err := errors.Join(err, ks.Apply(now, o.Append(nil))); err != nil {
			t.Fatal(err)
		}
	}
	t.Errorf("100,000 entries went into 256 KiB, %d bytes are used", ks.Stats(1e18).Memory)
}
