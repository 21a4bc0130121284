package engine

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

const uniqueStart = int64(1_800_000_000e9)

func wantUniqueNow(t *testing.T, when string, tx *Tx, sinceStart time.Duration) {
	t.Helper()
	if got := time.Duration(tx.UniqueNow() - uniqueStart); got != sinceStart {
		t.Errorf("%s: %v after the start, want %v", when, got, sinceStart)
	}
}

func TestUniqueNowFollowsTheClock(t *testing.T) {
	const us = time.Microsecond
	ks := newKeyspace(t, Options{})
	o := ks.NewOverlay()
	at := func(d time.Duration) *Tx { return o.Begin(uniqueStart + int64(d)) }
	batch := at(0)
	for i := range time.Duration(3) {
		wantUniqueNow(t, "within a batch", batch, i*us)
	}
	wantUniqueNow(t, "a batch at a time that was issued", at(us), 3*us)
	wantUniqueNow(t, "a read beside the overlay", ks.Begin(uniqueStart), 4*us)
	wantUniqueNow(t, "another keyspace", newKeyspace(t, Options{}).Begin(uniqueStart), 0)
	wantUniqueNow(t, "a minute later", at(time.Minute), time.Minute)
	wantUniqueNow(t, "a delayed transaction", at(0), time.Minute+us)

	ks.Reset()
	wantUniqueNow(t, "after Reset", at(time.Second), time.Second)
	if err := ks.Replace(uniqueStart, func(f func()) { go f() }, func(func([]byte) error) error { return nil }); err != nil {
		t.Fatal(err)
	}
	wantUniqueNow(t, "after Replace", at(0), 0)
}

func TestUniqueNowHasABoundedLead(t *testing.T) {
	ks := newKeyspace(t, Options{})
	flood := ks.Begin(uniqueStart)
	for range 1_100_000 {
		flood.UniqueNow()
	}
	wantUniqueNow(t, "at the bound", flood, time.Second)
	wantUniqueNow(t, "when the clock moves", ks.Begin(uniqueStart+1000), time.Second+time.Microsecond)
	wantUniqueNow(t, "after the flood", ks.Begin(uniqueStart+2e9), 2*time.Second)
}

func TestUniqueNowAcrossGoroutines(t *testing.T) {
	const calls = 5000
	ks := newKeyspace(t, Options{})
	micros := make([]int64, 4*calls)
	var wg sync.WaitGroup
	for part := range slices.Chunk(micros, calls) {
		wg.Go(func() {
			o := ks.NewOverlay()
			for i := range part {
				part[i] = o.Begin(uniqueStart+int64(i)*700).UniqueNow() / 1000
			}
		})
	}
	wg.Wait()
	slices.Sort(micros)
	if distinct := len(slices.Compact(micros)); distinct != len(micros) {
		t.Errorf("%d distinct microseconds in %d calls", distinct, len(micros))
	}
}

// A script reads the time before it locks its key, and another script overtakes it.
func TestUniqueNowRisesInTheOrderOfCommits(t *testing.T) {
	for _, kind := range []limit.Kind{limit.KindBucket, limit.KindLog} {
		ks := newKeyspace(t, Options{})
		var committed []int64
		runTwoScripts := func(beforeWrite func()) {
			var first, second int64
			ks.Atomic(ks.NewOverlay(), uniqueStart, func(tx *Tx) bool {
				first = tx.UniqueNow()
				beforeWrite()
				second = tx.UniqueNow()
				if _, err := take(tx, kind, []byte("k"), 1); err != nil {
					t.Fatal(err)
				}
				return true
			})
			committed = append(committed, first, second)
		}
		runTwoScripts(sync.OnceFunc(func() { runTwoScripts(func() {}) }))
		if !slices.IsSorted(committed) {
			t.Errorf("%v: the key has seen the times %v", kind, committed)
		}
	}
}

func TestUniqueNowRerunsNothingWithoutAConflict(t *testing.T) {
	ks := newKeyspace(t, Options{})
	for i, readsTime := range []bool{true, true, false} {
		runs := 0
		ks.Atomic(ks.NewOverlay(), uniqueStart, func(tx *Tx) bool {
			runs++
			if readsTime {
				tx.UniqueNow()
			}
			_, err := take(tx, limit.KindBucket, []byte("k"), 1)
			return err == nil
		})
		if runs != 1 {
			t.Errorf("transaction %d ran %d times", i, runs)
		}
	}
}
