//go:build !race

package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

const fullAt = 1 << 20

// fullKeyspace runs transactions, each 1 ns after the last, on a keyspace of at most fullAt bytes.
type fullKeyspace struct {
	*Keyspace
	t   *testing.T
	way string
	o   *Overlay
	now int64
}

func eachWayToWrite(t *testing.T, test func(t *testing.T, k *fullKeyspace)) {
	for _, way := range []string{"direct", "atomic", "replicated"} {
		t.Run(way, func(t *testing.T) {
			ks := newKeyspace(t, Options{MaxMemory: fullAt, Shards: 4})
			test(t, &fullKeyspace{ks, t, way, ks.NewOverlay(), t0})
		})
	}
}

func (k *fullKeyspace) run(f func(tx *Tx) error) (err error) {
	k.now++
	switch k.way {
	case "direct":
		at(k.Keyspace, k.now, func(tx *Tx) { err = f(tx) })
	case "atomic":
		k.Atomic(k.o, k.now, func(tx *Tx) bool { err = f(tx); return true })
	default:
		err = f(k.o.Begin(k.now))
		if err := k.Apply(k.now, k.o.Append(nil)); err != nil {
			k.t.Fatal(err)
		}
	}
	return err
}

func (k *fullKeyspace) must(what string, f func(tx *Tx) error) {
	k.t.Helper()
	if err := k.run(f); err != nil {
		k.t.Fatalf("%s: %v", what, err)
	}
}

// exhaust repeats f until ErrOOM, which must come at about bound bytes.
func (k *fullKeyspace) exhaust(what string, bound int64, f func(tx *Tx, i int) error) {
	k.t.Helper()
	const page = 20 << 10 // with its share of the index; an overlay estimates records, not pages
	var err error
	for i := 0; err == nil && k.budget.Used() <= bound+page; i++ {
		err = k.run(func(tx *Tx) error { return f(tx, i) })
	}
	if used := k.budget.Used(); err != ErrOOM || used < bound-page {
		k.t.Fatalf("%s: %v at %d bytes, want ErrOOM at %d", what, err, used, bound)
	}
}

func filler(i int) []byte { return fmt.Append(nil, "filler:", i) }

func (k *fullKeyspace) fill() {
	k.t.Helper()
	k.exhaust("new keys", fullAt, func(tx *Tx, i int) error { return tx.Set(filler(i), make([]byte, 200), Forever) })
}

func growFiller(tx *Tx, i int) error { return tx.Set(filler(i), make([]byte, 2000), Forever) }

func TestExistingLimitersGrowAtFullMemory(t *testing.T) {
	eachWayToWrite(t, func(t *testing.T, k *fullKeyspace) {
		take := func(units int64, i int, want int) {
			t.Helper()
			all := requests(ofEachKind(units), "k", 1)
			k.must(fmt.Sprint("request ", i), func(tx *Tx) error {
				for j := range all {
					r := &all[j]
					r.ID = fmt.Append(nil, i)
					if _, err := tx.Limit(r.Policy, fmt.Append(nil, "single", j), 1, limit.Consume, r.ID); err != nil {
						return err
					}
				}
				first, err := tx.LimitAll(all)
				if err == nil && min(first, 0) != want {
					err = fmt.Errorf("refused by %d", first)
				}
				return err
			})
		}
		take(5000, 0, -1)
		k.fill()
		for i := 1; i < 1000; i++ {
			take(1000, i, -1) // the limit was edited
		}
		take(1000, 1000, 0)
		if err := k.run(func(tx *Tx) error {
			_, err := tx.LimitAll(requests(ofEachKind(5), "new", 1))
			return err
		}); err != ErrOOM {
			t.Errorf("new keys: %v, want ErrOOM", err)
		}
	})
}

func TestEachPartOfTheReserveIsBoundedAndLeavesTheNext(t *testing.T) {
	eachWayToWrite(t, func(t *testing.T, k *fullKeyspace) {
		k.fill()
		k.must("policy", func(tx *Tx) error {
			return tx.SetPolicy(policy.Policy{Name: "api", Kind: limit.KindBucket, Limit: bucket(5, 1, second).Params(), Scale: 100})
		})
		key := func(i int) []byte { return fmt.Appendf(nil, "api:%0100d", i) }
		k.exhaust("growth", fullAt+1024<<10, growFiller)
		k.exhaust("bans", fullAt+1536<<10, func(tx *Tx, i int) error { return tx.Ban(tx.Policy([]byte("api")), key(i), second) })
		k.exhaust("overrides", fullAt+2048<<10, func(tx *Tx, i int) error {
			return tx.SetOverride(tx.Policy([]byte("api")), key(i), Override{Rule: policy.Block, Until: Forever})
		})
	})
}

// Libraries trim a sorted set, which may delete it, and add to it in the same transaction.
func TestAKeyThatATransactionEmptiesStillExists(t *testing.T) {
	eachWayToWrite(t, func(t *testing.T, k *fullKeyspace) {
		k.fill()
		err := k.run(func(tx *Tx) error {
			tx.Delete(filler(0))
			return tx.Set(filler(0), make([]byte, 100<<10), Forever)
		})
		if (err == nil) != (k.way != "direct") {
			t.Errorf("error %v", err)
		}
	})
}

func TestCanHoldAgreesWithSet(t *testing.T) {
	eachWayToWrite(t, func(t *testing.T, k *fullKeyspace) {
		k.fill()
		if k.way == "replicated" {
			k.o.MaxSize = 2 << 20
		}
		for _, key := range [][]byte{filler(0), []byte("new")} {
			for _, size := range []int{900 << 10, 950 << 10, 1100 << 10, 3 << 20} {
				k.must(string(key), func(tx *Tx) error {
					if can, did := tx.CanHold(key, data.String, size), tx.Set(key, make([]byte, size), Forever); can != did {
						return fmt.Errorf("%d bytes: CanHold says %v, Set %v", size, can, did)
					}
					return nil
				})
			}
		}
	})
}
