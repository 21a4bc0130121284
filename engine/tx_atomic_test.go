package engine

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// used is what is taken of a key of still(most).
func used(tx *Tx, key []byte) int64 {
	i, _ := tx.Inspect(key)
	return i.Used
}

// move takes units off one key and puts them on another, if there are so many.
func move(tx *Tx, kind limit.Kind, from, to []byte, units int64) bool {
	if used(tx, from) < units {
		return false
	}
	_, err := tx.Refund(from, units, limit.Taken{})
	if err == nil {
		_, err = take(tx, kind, to, units)
	}
	return err == nil
}

// take takes units of a limit that nothing comes back to while a test runs.
func take(tx *Tx, kind limit.Kind, key []byte, units int64) (limit.Result, error) {
	if kind == limit.KindBucket {
		return tx.Throttle(key, still(1<<40), units, limit.Consume)
	}
	return tx.Window(kind, key, limit.WindowLimit{Limit: limit.MaxLogLimit, Period: limit.MaxPeriod}, units, limit.Consume)
}

// TestAtomicTransfersLoseNothing moves units between a few keys from many goroutines, beside
// sweeps, cuts, flushes of another database and decisions on single keys. It fails when units are
// lost or made, when somebody sees a sum in the middle of a transfer, or when they wait for each
// other for ever.
func TestAtomicTransfersLoseNothing(t *testing.T) {
	for _, kind := range []limit.Kind{limit.KindBucket, limit.KindLog} {
		t.Run(kind.String(), func(t *testing.T) {
			const workers, rounds, each = 4, 1500, 100
			ks := newKeyspace(t, Options{Track: true, Shards: 8})
			keys := [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d"), []byte("e")}
			o := ks.NewOverlay()
			ks.Atomic(o, t0, func(tx *Tx) bool {
				for _, key := range keys {
					if _, err := take(tx, kind, key, each); err != nil {
						t.Error(err)
					}
				}
				return true
			})
			sum := func(o *Overlay) (n int64) {
				ks.Atomic(o, t0, func(tx *Tx) bool {
					n = 0
					for _, key := range keys {
						n += used(tx, key)
					}
					return false
				})
				return n
			}
			var busy sync.WaitGroup
			for w := range uint64(workers) {
				busy.Go(func() {
					rng, o := rand.New(rand.NewPCG(w, 1)), ks.NewOverlay()
					for i := range rounds {
						order := rng.Perm(len(keys))
						units := 1 + rng.Int64N(each)
						ks.Atomic(o, t0+int64(i), func(tx *Tx) bool {
							if w == 0 && i%50 == 0 {
								tx.Select(1)
								tx.FlushDB()
								tx.Select(0)
							}
							return move(tx, kind, keys[order[0]], keys[order[1]], units)
						})
						if i%10 == 0 {
							if n := sum(o); n != each*int64(len(keys)) {
								t.Errorf("%d units, want %d", n, each*len(keys))
							}
						}
						tx := ks.Begin(t0)
						_, _ = take(tx, kind, keys[order[2]], 0)
						tx.End()
						if w == 1 && i%50 == 0 {
							ks.Sweep(8)
							drain(ks.Cut(), 1000)
						}
					}
				})
			}
			busy.Wait()
			if n := sum(o); n != each*int64(len(keys)) {
				t.Errorf("%d units are left, want %d", n, each*len(keys))
			}
		})
	}
}

// meddle has somebody else change a key whenever f runs, and counts the runs.
func meddle(ks *Keyspace, key string, runs *int, f func(tx *Tx)) func(*Tx) bool {
	return func(tx *Tx) bool {
		*runs++
		f(tx)
		var done sync.WaitGroup
		done.Go(func() {
			// While f runs with locks this cannot have them.
			if st := ks.stripeOf(ks.hash([]byte(key))); st.mu.TryLock() {
				st.mu.Unlock()
				other := ks.Begin(t0)
				_, _ = other.Throttle([]byte(key), still(1000), 1, limit.Consume)
				other.End()
			}
		})
		done.Wait()
		return true
	}
}

// TestABusyKeyDoesNotStarveAtomic fails when somebody who changes a key each time it is read
// keeps a transaction from ever being done, or when what is written rests on an old value.
func TestABusyKeyDoesNotStarveAtomic(t *testing.T) {
	ks := newKeyspace(t, Options{})
	runs, r := 0, limit.Result{}
	ks.Atomic(ks.NewOverlay(), t0, meddle(ks, "busy", &runs, func(tx *Tx) {
		r, _ = tx.Throttle([]byte("busy"), still(1000), 100, limit.Consume)
	}))
	if used := cost(t, ks, t0, "busy"); runs != optimisticTries+1 || used != 100+optimisticTries || r.Remaining != 1000-used {
		t.Errorf("%d runs, %d units are used, %+v", runs, used, r)
	}
}

// TestAtomicRunsAgainOnlyForWhatItHasRead fails when a change of another key costs a run.
func TestAtomicRunsAgainOnlyForWhatItHasRead(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 1})
	runs := 0
	ks.Atomic(ks.NewOverlay(), t0, meddle(ks, "other", &runs, func(tx *Tx) {
		_, _ = tx.Throttle([]byte("own"), still(1000), 100, limit.Consume)
	}))
	if runs != 1 {
		t.Errorf("%d runs", runs)
	}
}

// TestRefusalsOfOthersCountTowardsABan fails when a refusal in a transaction does not see one that
// somebody else got meanwhile: then a key is banned too late.
func TestRefusalsOfOthersCountTowardsABan(t *testing.T) {
	ks := newKeyspace(t, Options{})
	p := NewPolicy(policy.Policy{
		Kind: limit.KindBucket, Limit: still(1).Params(), Scale: 100,
		Ban: policy.Ban{After: 2, Within: 3600 * second, For: 3600 * second},
	})
	ask := func(tx *Tx) Reason {
		d, err := tx.Limit(&p, []byte("k"), 1, limit.Consume, nil)
		if err != nil {
			t.Error(err)
		}
		return d.Reason
	}
	at(ks, t0, func(tx *Tx) { ask(tx) })
	runs, got := 0, ReasonOK
	ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
		got = ask(tx)
		runs++
		if runs == 1 {
			at(ks, t0, func(tx *Tx) { ask(tx) })
		}
		return true
	})
	if got != ReasonBanned || runs != 2 {
		t.Errorf("the second refusal is %v, after %d runs", got, runs)
	}
}

// TestATransactionOnOneObjectRunsOnce fails when a script on one sliding log runs twice to get
// its lock, or decides at an earlier time than others have.
func TestATransactionOnOneObjectRunsOnce(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, t0, func(tx *Tx) { _, _ = take(tx, limit.KindLog, []byte("k"), 1) })
	for own, want := range map[string]int{"k": 1, "other": 2} {
		runs, now := 0, int64(0)
		ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
			runs++
			if runs == 1 {
				ks.Advance(t0 + second)
			}
			if own != "k" {
				_, _ = take(tx, limit.KindBucket, []byte(own), 1)
			}
			_, _ = take(tx, limit.KindLog, []byte("k"), 1)
			now = tx.Now()
			return true
		})
		if runs != want || now != t0+second {
			t.Errorf("%q: %d runs, want %d, at %d", own, runs, want, now-t0)
		}
	}
}

// TestAtomicKnowsWhatASweepForgot has a bucket fill up, and a sweep forget it, between the
// time of a transaction and its look at the key. It fails when the units that were still
// taken at that time are given out again.
func TestAtomicKnowsWhatASweepForgot(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 1})
	l, key := bucket(10, 10, second), []byte("k")
	at(ks, t0, func(tx *Tx) { _, _ = tx.Throttle(key, l, 10, limit.Consume) })
	var r limit.Result
	runs := 0
	ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
		runs++
		if runs == 1 {
			ks.Advance(t0 + 2*second)
			ks.Sweep(1)
		}
		r, _ = tx.Throttle(key, l, 10, limit.Consume)
		return true
	})
	if i, _ := ks.Begin(0).Inspect(key); runs != 2 || r.Allowed != 1 || i.ResetMs != 1000 {
		t.Errorf("%d runs, %+v, %+v", runs, r, i)
	}
}

// TestAtomicAtTheMemoryLimit fails when a transaction takes more than there is, or does not
// find what keys that are full give back, with and without locks.
func TestAtomicAtTheMemoryLimit(t *testing.T) {
	for _, kind := range []limit.Kind{limit.KindBucket, limit.KindLog} {
		ks := newKeyspace(t, Options{Shards: 4})
		o := ks.NewOverlay()
		fill := func(now int64) (n int, err error) {
			for ; err == nil; n++ {
				ks.Atomic(o, now, func(tx *Tx) bool {
					l := limit.WindowLimit{Limit: 10, Period: second}
					for i := range 3 {
						if _, err = tx.Window(limit.KindFixed, fmt.Append(nil, now, n, i), l, 1, limit.Consume); err != nil {
							return false
						}
					}
					_, err = take(tx, kind, []byte("k"), 1)
					return err == nil
				})
			}
			return n, err
		}
		ks.SetMaxMemory(ks.Stats(t0).Memory + 200<<10)
		first, err := fill(t0)
		const pages = 4 * 16 << 10 // each key of a transaction may be the first of a page
		if s := ks.Stats(t0); err != ErrOOM || first < 100 || s.Memory > s.MaxMemory+pages || s.Keys[0] != int64(3*(first-1)+1) {
			t.Errorf("%d transactions, %v, %+v", first, err, s)
		}
		if second, err := fill(t0 + 2*second); err != ErrOOM || second < first/2 {
			t.Errorf("%d transactions when all is full again, and %d before, %v", second, first, err)
		}
	}
}

// TestAPanicInAtomicLeavesNoLock fails when the keys of a transaction that panics stay locked.
func TestAPanicInAtomicLeavesNoLock(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 1})
	at(ks, t0, func(tx *Tx) { _, _ = take(tx, limit.KindLog, []byte("k"), 1) })
	runs := 0
	func() {
		defer func() { _ = recover() }()
		ks.Atomic(ks.NewOverlay(), t0, func(tx *Tx) bool {
			_, _ = take(tx, limit.KindLog, []byte("k"), 1)
			runs++
			panic("a fault on purpose")
		})
	}()
	if !ks.stripes[0].mu.TryLock() || runs != 1 {
		t.Errorf("%d runs, and the stripe is locked", runs)
	}
}

// TestAtomicDoesNotAllocate fails when a transaction does, once the overlay and the keys are there.
func TestAtomicDoesNotAllocate(t *testing.T) {
	for _, kind := range []limit.Kind{limit.KindBucket, limit.KindFixed, limit.KindSliding} {
		ks := newKeyspace(t, Options{})
		o, keys := ks.NewOverlay(), [][]byte{[]byte("a"), []byte("b"), []byte("c")}
		both := func(tx *Tx) bool {
			for _, key := range keys {
				if _, err := take(tx, kind, key, 1); err != nil {
					t.Error(err)
				}
			}
			return tx.Savepoint(func() bool { return move(tx, kind, keys[0], keys[1], 1) })
		}
		ks.Atomic(o, t0, both)
		if n := testing.AllocsPerRun(100, func() { ks.Atomic(o, t0, both) }); n != 0 {
			t.Errorf("%v: %v allocations", kind, n)
		}
	}
}

// TestAtomicReadsNothingOfALaterTime has another transaction decide at a later time while the
// function runs: it must run again at that time, or a bucket would seem to be fuller than it is.
func TestAtomicReadsNothingOfALaterTime(t *testing.T) {
	ks := newKeyspace(t, Options{})
	other, o, units := []byte("a"), ks.NewOverlay(), int64(0)
	once := true
	ks.Atomic(o, t0, func(tx *Tx) bool {
		if once {
			once = false
			later := ks.Begin(t0 + 5)
			defer later.End()
			if _, err := take(later, limit.KindBucket, other, 100); err != nil {
				t.Error(err)
			}
			later.End()
		}
		units = used(tx, other)
		return true
	})
	if units != 100 {
		t.Errorf("%d units are used, want 100", units)
	}
}
