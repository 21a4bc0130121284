//go:build integration && !race

package engine

import (
	"fmt"
	"math"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// TestVectorsWithRestarts fails when a reply depends on whether the state was
// drained, and loaded by another keyspace, in between: by cuts alone, and by
// a dump with the cuts that began since.
func TestVectorsWithRestarts(t *testing.T) {
	t.Run("cuts", func(t *testing.T) {
		readVectors(t, func(v vector) {
			ks := newKeyspace(t, Options{Shards: 2, Track: true})
			var chunks [][]byte
			for i := range v.Steps {
				v.step(t, ks, i)
				if i%3 == 0 {
					c := ks.Cut()
					chunks = append(chunks, drain(c, 50)...)
					if i%2 == 0 {
						ks = restore(t, c.Latest(), chunks)
					}
				}
			}
		})
	})
	t.Run("dumps", func(t *testing.T) {
		readVectors(t, func(v vector) {
			ks := newKeyspace(t, Options{Shards: 2, Track: true})
			drain(ks.Cut(), 1)
			d := ks.Dump()
			var base, deltas [][]byte
			for i, more := 0, true; i < len(v.Steps); i++ {
				v.step(t, ks, i)
				var chunk []byte
				if more {
					chunk, more = d.Append(nil, 1)
					base = append(base, chunk)
				}
				c := ks.Cut()
				deltas = append(deltas, drain(c, 50)...)
				if !more && i%5 == 4 {
					ks = restore(t, c.Latest(), append(base, deltas...))
					d, more = ks.Dump(), true
					base, deltas = nil, nil
				}
			}
		})
	})
}

// TestVectorsThroughTheOverlay fails when a reply depends on whether a decision
// was held back and applied as effects, one by one or several at a time.
func TestVectorsThroughTheOverlay(t *testing.T) {
	for _, each := range []int{1, 3, 1000} {
		t.Run(fmt.Sprint(each, " steps an entry"), func(t *testing.T) {
			readVectors(t, func(v vector) {
				r := newReplicated(t)
				var tx *Tx
				now := int64(0)
				for i, s := range v.Steps {
					// An overlay has one time, so only steps of one time share it.
					if tx == nil || max(s.At, r.leader.Latest()) != now || i%each == 0 {
						if tx != nil {
							r.commit(t, now)
						}
						for i%2 == 0 && r.replica.Sweep(16) {
						}
						tx = r.o.Begin(s.At)
						now = tx.Now()
					}
					v.stepOn(t, tx, i)
				}
				r.commit(t, now)
				if a, b := hashOfState(t, r.leader), hashOfState(t, r.replica); a != b {
					t.Fatalf("%s: the leader's state has hash %x, the replica's %x", v.Name, a, b)
				}
			})
		})
	}
}

// TestManyOverridesCostTheirChangesOnly fails when a change of one override writes others to the file, or
// when they are still there once their policy is gone.
func TestManyOverridesCostTheirChangesOnly(t *testing.T) {
	const n = 100_000
	ks, key := withOverrides(t, n, Options{Track: true})
	all, _ := ks.Cut().Append(nil, math.MaxInt)
	file := restore(t, t0, [][]byte{all})

	tx := ks.Begin(t0)
	if !tx.DeleteOverride(tx.Policy([]byte("api")), key(5)) || tx.DeleteOverride(tx.Policy([]byte("api")), key(5)) {
		t.Error("an override is not deleted once")
	}
	tx.End()
	change, _ := ks.Cut().Append(nil, math.MaxInt)
	if len(change) > 100 {
		t.Errorf("%d bytes are written for one override of %d", len(change), n)
	}
	if err := file.Load(change); err != nil {
		t.Fatal(err)
	}
	for name, ks := range map[string]*Keyspace{"first": ks, "restored": file} {
		tx := ks.Begin(t0)
		p := tx.Policy([]byte("api"))
		for i, want := range map[int]Reason{4: ReasonBlocked, 5: ReasonOK, n - 1: ReasonBlocked, n: ReasonOK} {
			if d, err := tx.Limit(p, key(i), 1, limit.Consume, nil); err != nil || d.Reason != want {
				t.Errorf("%s, key %d: %s, %v, want %s", name, i, d.Reason, err, want)
			}
		}
		if got := len(tx.Overrides([]byte("api:"))); got != n-1 {
			t.Errorf("%s: %d overrides are listed, want %d", name, got, n-1)
		}
		if c := ks.PolicyStats()[0]; c.Allowed != 2 || c.Banned != 2 {
			t.Errorf("%s: %+v", name, c)
		}
		tx.DeletePolicy([]byte("api"))
		tx.End()
		for ks.Sweep(64) {
		}
		if s := ks.Stats(t0); s.Overrides != 0 || s.Keys[0] != 2 {
			t.Errorf("%s: without the policy there are %d overrides and %d keys", name, s.Overrides, s.Keys[0])
		}
	}
}
