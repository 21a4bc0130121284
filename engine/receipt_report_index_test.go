package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/report"
	"github.com/stint-dev/stint/engine/limit"
)

// openStream makes a check under the policy api that stores a first report.
func openStream(tx *Tx, key, id string, ttl int64) {
	r := Request{Policy: tx.Policy([]byte("api")), Key: apiKey(key), Cost: 2, ID: []byte(id), TTL: ttl}
	reporting(1)(&r)
	_ = tx.Decide(&r, limit.Consume)
}

func TestSearchesReadOnlyTheReportsThatTheyFind(t *testing.T) {
	// More than scanStep reports are due in each stripe.
	const running, abandoned, ofErasedKey = 2000, 6 * scanStep, 3
	eachSite(t, 0, func(s *site) {
		s.setPolicy("calendar-window 1000000 month HISTORY 1")
		open := func(n int, key string, ttl int64) {
			for i := range n {
				s.do(func(tx *Tx) { openStream(tx, key, strconv.Itoa(i), ttl) })
			}
		}
		open(running, "{slot}running", 10*minuteNs)
		open(ofErasedKey, "{slot}erased", 10*minuteNs)
		open(abandoned, "abandoned", minuteNs)
		countReads := func(f func(tx *Tx)) (reads int) {
			s.do(func(tx *Tx) {
				before := tx.shared.reportsRead
				f(tx)
				reads = tx.shared.reportsRead - before
			})
			return reads
		}
		wantDue := func(want int) {
			s.t.Helper()
			var due []DueReport
			reads := countReads(func(tx *Tx) { due = ReportsOf(tx).Due(nil) })
			if len(due) != want || reads != want {
				s.t.Errorf("%d reports are due and %d were read, want %d", len(due), reads, want)
			}
		}
		wantDue(0)
		s.pass(minuteNs)
		wantDue(abandoned)

		erase := func(key string) int {
			return countReads(func(tx *Tx) { _, _ = ErasureOf(tx, apiKey(key)).Run() })
		}
		if reads := erase("{slot}unknown"); reads != 0 {
			s.t.Errorf("erasing a key without reports reads %d", reads)
		}
		// Remove reads a report to find it, to check it under the lock, and to restore its receipt's TTL.
		if reads := erase("{slot}erased"); reads != 3*ofErasedKey {
			s.t.Errorf("erasing a key with %d reports reads %d", ofErasedKey, reads)
		}
	})
}

// compareReportIndex compares the searches of the selected database with a plain scan of its reports.
func compareReportIndex(tx *Tx, keys [][]byte) error {
	rs := ReportsOf(tx)
	stored := liveRecords(tx, codec.Reports+tx.db)
	differs := func(found []receipt.Name, match func(*report.Report) bool) bool {
		var want []receipt.Name
		for _, v := range stored {
			if r, _ := rs.decode(&v); match(&r) {
				want = append(want, r.Name())
			}
		}
		byName := func(a, b receipt.Name) int { return bytes.Compare(a[:], b[:]) }
		slices.SortFunc(found, byName)
		slices.SortFunc(want, byName)
		return !slices.Equal(found, want)
	}
	if differs(rs.Due(nil), func(r *report.Report) bool { return r.Due <= tx.now }) {
		return fmt.Errorf("the due reports of database %d differ", tx.db)
	}
	for _, key := range keys {
		if differs(rs.namesForKey(key), func(r *report.Report) bool { return bytes.Equal(r.Key, key) }) {
			return fmt.Errorf("the reports of %s in database %d differ", key, tx.db)
		}
	}
	indexed := 0
	tx.eachStripe(func(st *stripe) {
		if index := st.reportIndexes[tx.db]; index != nil {
			indexed += index.Len()
		}
	})
	if indexed != len(stored) {
		return fmt.Errorf("database %d has %d reports, and its index %d", tx.db, len(stored), indexed)
	}
	return nil
}

func TestTheReportIndexMatchesAPlainScan(t *testing.T) {
	const databases, ids = 2, 150
	names := []string{"a", "b", "c", "d"}
	var keys [][]byte
	for _, name := range names {
		keys = append(keys, apiKey(name))
	}
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			eachSite(t, 0, func(s *site) {
				rng := rand.New(rand.NewPCG(seed, uint64(slices.Index(siteWays, s.way))))
				s.setPolicy("calendar-window 1000000 month HISTORY 1")
				for step := range 100 {
					db, name, first := uint8(rng.IntN(databases)), names[rng.IntN(len(names))], rng.IntN(ids)
					ttl := (1 + rng.Int64N(60)) * second
					inDB := func(f func(tx *Tx)) {
						s.do(func(tx *Tx) {
							defer tx.Select(0)
							tx.Select(db)
							f(tx)
						})
					}
					eachID := func(f func(tx *Tx, id string)) {
						for i := range 20 {
							inDB(func(tx *Tx) { f(tx, strconv.Itoa(first+i)) })
						}
					}
					switch n := rng.IntN(100); {
					case n < 45:
						eachID(func(tx *Tx, id string) { openStream(tx, name, id, ttl) })
					case n < 55:
						eachID(func(tx *Tx, id string) { ReportsOf(tx).Store(apiKey(name), []byte(id), int64(step)) })
					case n < 62:
						for i := range 20 {
							_, _ = s.trySettle(name, strconv.Itoa(first+i), 1)
						}
					case n < 75:
						s.pass(ttl / second / 4 * second)
					case n < 82:
						inDB(func(tx *Tx) { _ = settleDueReports(tx) })
					case n < 85:
						inDB(func(tx *Tx) { _, _ = ErasureOf(tx, apiKey(name)).Run() })
					case n < 87:
						inDB((*Tx).FlushDB)
					case n < 90: // a rollback
						s.ks.Atomic(s.ks.NewOverlay(), s.now, func(tx *Tx) bool {
							openStream(tx, name, "rolled back", ttl)
							ReportsOf(tx).Remove(keys[0])
							return false
						})
					case n < 94:
						s.failOver()
					default:
						s.compareTransfers(keys, databases, ttl)
					}
					s.compareReportIndexes(s.ks, keys, databases)
					s.compareReportIndexes(s.copy, keys, databases)
				}
			})
		})
	}
}

func (s *site) compareReportIndexes(ks *Keyspace, keys [][]byte, databases uint8) {
	s.t.Helper()
	tx := ks.Begin(s.now)
	defer tx.End()
	for db := range databases {
		tx.Select(db)
		if err := compareReportIndex(tx, keys); err != nil {
			s.t.Fatal(err)
		}
	}
}

// compareTransfers takes the site's records to another keyspace in each way that bypasses transactions. The second
// step replaces every report with one that is due earlier.
func (s *site) compareTransfers(keys [][]byte, databases uint8, clockStep int64) {
	s.t.Helper()
	var moved, deleted []byte
	var reports [][]byte
	s.ks.Walk(func(db uint8, key []byte) {
		if db == codec.Reports {
			reports = append(reports, bytes.Clone(key))
		}
	})
	for _, name := range reports {
		moved = s.ks.Export(moved, codec.Reports, name)
		deleted = AppendDelete(deleted, codec.Reports, name)
	}
	dump, _ := s.ks.Dump().Append(nil, 1<<30)
	shifted, err := ShiftChunk(nil, dump, s.now, s.now-clockStep)
	if err != nil {
		s.t.Fatal(err)
	}
	to := newKeyspace(s.t, Options{Shards: 2})
	replace := func(load func([]byte) error) error { return load(dump) }
	for _, transfer := range []func() error{
		func() error { return to.Load(dump) },
		func() error { return to.Load(shifted) },
		func() error { return to.Replace(s.now, func(f func()) { go f() }, replace) },
		func() error { return to.Install(s.now, deleted) },
		func() error { return to.Install(s.now, moved) },
	} {
		if err := transfer(); err != nil {
			s.t.Fatal(err)
		}
		s.compareReportIndexes(to, keys, databases)
	}
	to.Reset()
	if left := to.ReceiptStats().Memory; left != 0 {
		s.t.Fatalf("an empty keyspace accounts for %d bytes of receipts and reports", left)
	}
}
