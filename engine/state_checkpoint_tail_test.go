//go:build !race

package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

const (
	historyDay   = int64(24 * time.Hour)
	dailyHistory = "calendar-window 1000000 day HISTORY 365"
)

// agedKeyspace has a key that was used in so many periods of a length, ns, and returns its checkpoint too.
func agedKeyspace(t *testing.T, spec string, periods int, length int64) (*Keyspace, [][]byte) {
	ks := patching(t)
	at(ks, t0, func(tx *Tx) { define(t, tx, spec) })
	for i := range int64(periods) {
		useHistory(t, ks, t0+i*length, 1)
	}
	return ks, drain(ks.Cut(), 1<<20)
}

func useHistory(t *testing.T, ks *Keyspace, now int64, requests int) {
	t.Helper()
	at(ks, now, func(tx *Tx) {
		for range requests {
			if _, err := tx.Limit(tx.Policy(proName), acmeKey, 1, limit.Consume, nil); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func flushBytes(ks *Keyspace) []byte { return slices.Concat(drain(ks.Cut(), 1<<20)...) }

// keptRecords is a Journal in memory.
type keptRecords [][]byte

func (j *keptRecords) Append(record []byte) { *j = append(*j, bytes.Clone(record)) }
func (j *keptRecords) Checkpoint()          {}

func TestAnOldHistoryFlushesAtMostTwiceTheBytesOfANewOne(t *testing.T) {
	for _, h := range []struct {
		spec    string
		periods int
		length  int64
	}{
		{dailyHistory, 3, historyDay}, // the longest that is written whole
		{dailyHistory, 4, historyDay},
		{dailyHistory, 400, historyDay},
		{"calendar-window 1000000 month HISTORY 12", 14, 31 * historyDay},
	} {
		young, _ := agedKeyspace(t, h.spec, 1, h.length)
		useHistory(t, young, t0, 1)
		most := 2 * len(flushBytes(young))
		ks, file := agedKeyspace(t, h.spec, h.periods, h.length)
		checkFlush := func(what string) {
			t.Helper()
			delta := flushBytes(ks)
			if len(delta) == 0 || len(delta) > most {
				t.Errorf("%s, %d periods, %s: %d bytes, want at most %d", h.spec, h.periods, what, len(delta), most)
			}
			file = append(file, delta)
			if hashOfState(t, restore(t, ks.Latest(), file)) != hashOfState(t, ks) {
				t.Fatalf("%s, %d periods, %s: the restored state differs", h.spec, h.periods, what)
			}
		}
		useHistory(t, ks, 0, 1)
		checkFlush("one request")

		useHistory(t, ks, 0, 5000)
		checkFlush("a hot key")

		ks.SetMaxMemory(1)
		useHistory(t, ks, 0, 1)
		checkFlush("full memory")

		ks = restore(t, ks.Latest(), file)
		ks.TrackPatches()
		useHistory(t, ks, 0, 1)
		checkFlush("a restart")

		var journal keptRecords
		ks.SetJournal(&journal)
		useHistory(t, ks, 0, 1)
		if n := len(slices.Concat(journal...)); n > most {
			t.Errorf("%s, %d periods: a journal record of %d bytes", h.spec, h.periods, n)
		}
		ks = restore(t, ks.Latest(), file)
		for _, record := range journal {
			if err := ks.Replay(record); err != nil {
				t.Fatal(err)
			}
		}
		ks.TrackPatches()
		checkFlush("a crash")

		if h.periods > 3 {
			useHistory(t, ks, ks.Latest()+h.length, 1)
			checkFlush("a new period")
		}
	}
}

// 0.4 knows no tails, and 0.5 no itemized periods or kept grants. Each must reject a file that has them.
func TestTheLevelOfATail(t *testing.T) {
	ids := 0
	granting := func(grant func(*testing.T, *Tx, string, int64)) func(*Tx) {
		return func(tx *Tx) { ids++; grant(t, tx, fmt.Sprint(ids), 1) }
	}
	for _, c := range []struct {
		spec        string
		write       func(*Tx)
		tail, whole int
	}{
		{"10 day", granting(mustGrant), policy.InvoiceLevel, policy.PlansLevel},
		{"10 day", granting(mustKeep), policy.OverageLevel, policy.OverageLevel},
		{"10 day HISTORY 9", func(tx *Tx) { spend(t, tx, "", 1, limit.Consume) }, policy.OverageLevel, policy.OverageLevel},
	} {
		for _, writtenBeforeItsTurn := range []bool{false, true} {
			ks := newKeyspace(t, Options{Track: true})
			ks.TrackPatches()
			at(ks, t0, func(tx *Tx) { define(t, tx, "calendar-window "+c.spec) })
			for day := range int64(6) {
				drain(ks.Cut(), 1<<20)
				at(ks, t0+day*dayNs, c.write)
			}
			cut, dump := ks.Cut(), ks.Dump()
			if writtenBeforeItsTurn {
				at(ks, 0, c.write)
			}
			drain(cut, 1<<20)
			dump.Append(nil, 1<<20)
			if cut.Level() != c.tail || dump.Level() != c.whole {
				t.Errorf("%s: a cut of level %d, want %d; a dump of level %d, want %d", c.spec, cut.Level(), c.tail, dump.Level(), c.whole)
			}
		}
	}
}

func TestAnOldHistoryCostsALeaderWhatANewOneDoes(t *testing.T) {
	var entry [2]int
	var allocations [2]float64
	for i, periods := range []int{1, 400} {
		ks, _ := agedKeyspace(t, dailyHistory, periods, historyDay)
		o, effects := ks.NewOverlay(), []byte(nil)
		allocations[i] = testing.AllocsPerRun(10, func() {
			tx := o.Begin(0)
			if _, err := tx.Limit(tx.Policy(proName), acmeKey, 1, limit.Consume, nil); err != nil {
				t.Fatal(err)
			}
			effects = o.Append(effects[:0])
		})
		entry[i] = len(effects)
	}
	if entry[1] > entry[0]+8 || allocations[1] > allocations[0] {
		t.Errorf("new and old: entries of %v bytes, %v allocations", entry, allocations)
	}
}

func TestASnapshotDoesNotCopyTheHistoriesThatChange(t *testing.T) {
	ks, _ := agedKeyspace(t, dailyHistory, 400, historyDay)
	want := hashOfState(t, ks)
	view, err := ks.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	before := ks.UsedMemory()
	useHistory(t, ks, 0, 1)
	const lists = 8 << 10 // the first chunks of the tables' lists; the history has 12 KB
	if grown := ks.UsedMemory() - before; grown > lists {
		t.Errorf("a request takes %d bytes", grown)
	}
	useHistory(t, ks, ks.Latest()+historyDay, 1)
	if view.Hash() != want {
		t.Error("the snapshot shows later requests")
	}
}

func TestAGrantFlushesOnlyItsOwnID(t *testing.T) {
	ks, file := agedKeyspace(t, "calendar-window 10 month", 1, 0)
	for i := range int64(grants.MaxIDs) {
		at(ks, t0+i, func(tx *Tx) { mustGrant(t, tx, fmt.Sprint("order-", i), 1) })
		if i == grants.MaxIDs-2 {
			file = append(file, flushBytes(ks))
		}
	}
	delta := flushBytes(ks)
	if len(delta) > 200 {
		t.Errorf("the last grant flushes %d bytes", len(delta))
	}
	if hashOfState(t, restore(t, ks.Latest(), append(file, delta))) != hashOfState(t, ks) {
		t.Error("the restored state differs")
	}
}

// A transaction may extend a history that has expired since it began, and that a dump has left out.
func TestAHistoryThatADumpLeftOutIsFlushedWhole(t *testing.T) {
	ks, _ := agedKeyspace(t, "calendar-window 1000000 day HISTORY 10", 10, historyDay)
	o := ks.NewOverlay()
	tx := o.Begin(ks.Latest() + 5*historyDay)
	ks.Advance(ks.Latest() + 15*historyDay)
	base, _ := ks.Dump().Append(nil, 1<<20)
	if _, err := tx.Limit(tx.Policy(proName), acmeKey, 1, limit.Consume, nil); err != nil {
		t.Fatal(err)
	}
	if err := ks.Apply(o.Now(), o.Append(nil)); err != nil {
		t.Fatal(err)
	}
	if hashOfState(t, restore(t, ks.Latest(), [][]byte{base, flushBytes(ks)})) != hashOfState(t, ks) {
		t.Error("the restored state differs")
	}
}

// seriesWriter makes random changes to histories and grants, on all three backings.
type seriesWriter struct {
	t      *testing.T
	random *rand.Rand
	ks     *Keyspace
	ids    int
}

func (w *seriesWriter) write() {
	r, ks := w.random, w.ks
	now := max(t0, ks.Latest()) + r.Int64N(3)*r.Int64N(historyDay/3)
	w.ids++
	key := fmt.Appendf(nil, "pro:%d", w.ids%2)
	id, earlier := fmt.Append(nil, w.ids), max(w.ids-2*r.IntN(4), 0)
	what, cost, keep := r.IntN(200), r.Int64N(9), 2+r.IntN(30)
	change := func(tx *Tx) bool {
		var err error
		switch p := tx.Policy(proName); {
		case p == nil || what < 4:
			define(w.t, tx, fmt.Sprint("calendar-window 1000 day HISTORY ", keep))
		case what == 4:
			tx.FlushDB()
		case what < 40:
			_, err = tx.Settle(key, fmt.Append(nil, earlier), int64(earlier%9))
		case what < 80:
			_, err = GrantsOf(tx, p).Add(key, id, 1+cost)
		default:
			err = tx.Decide(&Request{Policy: p, Key: key, Cost: 1 + cost, ID: id, TTL: MaxReceiptTTL}, limit.Consume)
		}
		if err != nil {
			w.t.Fatal(err)
		}
		return true
	}
	if r.IntN(100) == 0 { // histories expire, and the oldest IDs of grants
		now += r.Int64N(20 * historyDay)
		ks.Advance(now)
		ks.Sweep(r.IntN(8))
	}
	switch o := ks.NewOverlay(); r.IntN(3) {
	case 0:
		at(ks, now, func(tx *Tx) { change(tx) })
	case 1:
		ks.Atomic(o, now, change)
	default:
		change(o.Begin(now))
		if err := ks.Apply(o.Now(), o.Append(nil)); err != nil {
			w.t.Fatal(err)
		}
	}
}

func TestTailsRestoreEveryCut(t *testing.T) { checkTailsRestoreEveryCut(t, 2) }

// checkTailsRestoreEveryCut interleaves writes with drains, with dumps that span several cuts, and with crashes.
func checkTailsRestoreEveryCut(t *testing.T, seeds uint64) {
	tails := map[limit.Kind]int{}
	for seed := range seeds {
		w := seriesWriter{t: t, random: rand.New(rand.NewPCG(seed, 0)), ks: patching(t)}
		var file, base, era [][]byte
		var dump *Dump
		for round := range 60 {
			if dump == nil && w.random.IntN(2) == 0 {
				dump, base, era = w.ks.Dump(), nil, nil
			}
			dumping, pace := dump != nil, w.random.IntN(3)*4
			for range w.random.IntN(12) {
				w.write()
				for i := 0; dumping && i < pace; i++ {
					var chunk []byte
					chunk, dumping = dump.Append(nil, 1)
					base = append(base, chunk)
				}
			}
			want, cut := hashOfState(t, w.ks), w.ks.Cut()
			var delta []byte
			for more := true; more; {
				if w.random.IntN(4) == 0 {
					w.write()
				}
				delta, more = cut.Append(delta, len(delta)+1)
			}
			_ = VisitChunk(delta, func(c *Change) error {
				if c.Op == OpPatch {
					tails[c.Value.Kind]++
				}
				return nil
			})
			file, era = append(file, delta), append(era, delta)
			if dump != nil && !dumping {
				file, dump = append(base, era...), nil
			}
			restored := patching(t)
			restored.Advance(cut.Latest())
			var helpers sync.WaitGroup
			err := restored.LoadAll(helpers.Go, func(load func([]byte) error) error { return load(slices.Concat(file...)) })
			if err != nil || hashOfState(t, restored) != want {
				t.Fatalf("seed %d, round %d: the restored state differs: %v", seed, round, err)
			}
			if err := restored.Load(delta); err != nil || hashOfState(t, restored) != want {
				t.Fatalf("seed %d, round %d: replay is not idempotent: %v", seed, round, err)
			}
			if w.random.IntN(10) == 0 {
				w.ks, dump = restored, nil
			}
		}
	}
	if tails[limit.KindLedger] < 25 || tails[limit.KindGrants] < 25 {
		t.Errorf("too few tails: %v", tails)
	}
}

// Whatever a tail holds, the result can be stored and read again.
func FuzzTail(f *testing.F) {
	ks := patching(f)
	at(ks, t0, func(tx *Tx) { define(f, tx, "calendar-window 100 day HISTORY 5") })
	var base [][]byte
	for i := range int64(10) {
		at(ks, t0+i*historyDay, func(tx *Tx) {
			spend(f, tx, "", 1, limit.Consume)
			if _, err := grantAcme(tx, fmt.Sprint(i), 1); err != nil {
				f.Fatal(err)
			}
		})
		if i < 7 {
			base = append(base, flushBytes(ks))
		} else {
			f.Add(flushBytes(ks))
		}
	}
	f.Fuzz(func(t *testing.T, chunk []byte) {
		onlySeries := true // a few bytes of another value can be a long run
		_ = VisitChunk(chunk, func(c *Change) error {
			onlySeries = onlySeries && (c.Value.Object == nil || codec.IsSeries(c.Value.Kind))
			return nil
		})
		ks := restore(t, t0, base)
		if err := ks.Load(chunk); err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) {
			t.Fatal(err)
		}
		if onlySeries {
			all, _ := ks.Dump().Append(nil, 1<<20)
			restore(t, t0, [][]byte{all})
		}
	})
}
