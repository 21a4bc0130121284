package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// listKeys returns "key type" for each key that a full scan in steps of count finds, sorted and with any repeats.
func listKeys(tx *Tx, count int) (keys []string) {
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = tx.Scan(cursor, count, func(key []byte, kind string) { keys = append(keys, string(key)+" "+kind) })
	}
	slices.Sort(keys)
	return keys
}

// changeRandomKey creates, changes or deletes one of a few keys, or flushes a database.
func changeRandomKey(tx *Tx, rnd *rand.Rand) {
	tx.Select(uint8(rnd.IntN(2)))
	key := fmt.Append(nil, "k", rnd.IntN(12))
	switch n := rnd.IntN(40); {
	case n == 0:
		tx.FlushDB()
	case n < 14:
		tx.Delete(key)
	case n < 22:
		_, _ = take(tx, limit.KindBucket, key, 1)
	case n < 30:
		_, _ = take(tx, limit.KindLog, key, 1)
	default: // expires before the next transaction, and stays in its table
		_, _ = tx.Window(limit.KindFixed, key, limit.WindowLimit{Limit: 100, Period: secondNs}, 1, limit.Consume)
	}
}

// TestScansSeePendingWrites makes the same changes in Atomic and directly, and compares the scans after each.
func TestScansSeePendingWrites(t *testing.T) {
	ks, model := newKeyspace(t, Options{}), newKeyspace(t, Options{})
	o := ks.NewOverlay()
	for round := range uint64(150) {
		now := t0 + int64(round)*2*secondNs
		history := func(tx *Tx) (views []string) {
			rnd := rand.New(rand.NewPCG(round, 0))
			for range 8 {
				changeRandomKey(tx, rnd)
				keys := listKeys(tx, 1+rnd.IntN(20))
				random := tx.RandomKey(rand.IntN)
				listed := slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, string(random)+" ") })
				views = append(views, fmt.Sprintln(keys, tx.Count(), listed))
			}
			return views
		}
		var got, want []string
		at(model, now, func(tx *Tx) { want = history(tx) })
		ks.Atomic(o, now, func(tx *Tx) bool {
			got = history(tx)
			return true
		})
		if !slices.Equal(got, want) {
			t.Fatalf("round %d: got\n%v\nwant\n%v", round, got, want)
		}
	}
}

// TestScanContinuesAfterItsTransaction fails if a key is missed that was pending when the scan began.
func TestScanContinuesAfterItsTransaction(t *testing.T) {
	ks := newKeyspace(t, Options{})
	create := func(tx *Tx, prefix string) {
		for i := range 100 {
			_, _ = take(tx, limit.KindBucket, fmt.Append(nil, prefix, i), 1)
		}
	}
	at(ks, t0, func(tx *Tx) { create(tx, "old") })
	seen := map[string]bool{}
	note := func(key []byte, _ string) { seen[string(key)] = true }
	var cursor uint64
	ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
		create(tx, "new")
		cursor = tx.Scan(0, 50, note)
		return true
	})
	for cursor != 0 {
		cursor = ks.Begin(t0).Scan(cursor, 50, note)
	}
	if len(seen) != 200 {
		t.Errorf("the scan found %d of 200 keys", len(seen))
	}
}

// TestAtomicScansExcludeNewKeys has two transactions that both find no key before either creates one.
func TestAtomicScansExcludeNewKeys(t *testing.T) {
	for name, isEmpty := range map[string]func(*Tx) bool{
		"Scan":      func(tx *Tx) bool { return len(listKeys(tx, 10)) == 0 },
		"Count":     func(tx *Tx) bool { return tx.Count() == 0 },
		"RandomKey": func(tx *Tx) bool { return tx.RandomKey(rand.IntN) == nil },
	} {
		ks := newKeyspace(t, Options{})
		var looked, done sync.WaitGroup
		looked.Add(2)
		for _, key := range []string{"a", "b"} {
			awaitOther := sync.OnceFunc(func() {
				looked.Done()
				looked.Wait()
			})
			done.Go(func() {
				ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
					empty := isEmpty(tx)
					awaitOther()
					if empty {
						_, _ = take(tx, limit.KindBucket, []byte(key), 1)
					}
					return true
				})
			})
		}
		done.Wait()
		if n := ks.Begin(t0).Count(); n != 1 {
			t.Errorf("%s: %d keys, want 1", name, n)
		}
	}
}
