//go:build integration && !race

package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// These tests need their full size, which takes up to seconds each.

// TestASlidingLogHoldsAtMostItsEntries fails when a forced cost beyond them is lost, here or on a replica.
func TestASlidingLogHoldsAtMostItsEntries(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 1})
	w := limit.WindowLimit{Limit: 1_000_000, Period: limit.MaxPeriod}
	var tx Tx
	for i := range int64(limit.MaxLogEntries) {
		ks.BeginInto(&tx, t0+i)
		if _, err := tx.Window(limit.KindLog, []byte("k"), w, 1, limit.Force); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		tx.End()
	}
	ks.BeginInto(&tx, t0+limit.MaxLogEntries)
	defer tx.End()
	if _, err := tx.Window(limit.KindLog, []byte("k"), w, 1, limit.Force); err != nil {
		t.Error(err)
	}
	tx.End()
	o := ks.NewOverlay()
	if _, err := o.Begin(t0+second).Window(limit.KindLog, []byte("k"), w, 1, limit.Force); err != nil {
		t.Error(err)
	}
	if err := ks.Apply(o.Now(), o.Append(nil)); err != nil {
		t.Error(err)
	}
	if r, err := tx.Window(limit.KindLog, []byte("k"), w, 0, limit.Peek); err != nil || r.Remaining != -1_000_002 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestAMillionIDsTakeBoundedMemory(t *testing.T) {
	ks, p := newKeyspace(t, Options{}), NewPolicy(lendingPolicy(t, "100 1/s"))
	tx := ks.Begin(1e18)
	defer tx.End()
	id := make([]byte, 8)
	for i := range 1_000_000 {
		binary.BigEndian.PutUint64(id, uint64(i))
		if g, err := tx.Borrow(&p, lentKey, &Borrowing{ID: id, Want: 25}); err != nil || g.Total != int64(25*one(i < 4)) {
			t.Fatalf("id %d: %+v, %v", i, g, err)
		}
	}
	if n := tx.Memory(lentKey); n > 500 {
		t.Errorf("four loans take %d bytes", n)
	}
	p = NewPolicy(lendingPolicy(t, "1000000 1/s"))
	for i := range MaxLoans + 100 {
		_, err := tx.Borrow(&p, plainKey, &Borrowing{ID: fmt.Appendf(nil, "%0128d", i), Want: 1})
		if want := []error{nil, ErrLoansFull}[one(i >= MaxLoans)]; err != want {
			t.Fatalf("id %d: %v, want %v", i, err, want)
		}
	}
	if i, _ := tx.Inspect(plainKey); i.Lent != MaxLoans || tx.Memory(plainKey) > 900<<10 {
		t.Errorf("%+v in %d bytes", i, tx.Memory(plainKey))
	}
}

// TestNoMoreLeasesThanAKeyCanHold fails when a lease too many is taken, or when a LimitAll
// that has one takes anything.
func TestNoMoreLeasesThanAKeyCanHold(t *testing.T) {
	ks := newKeyspace(t, Options{})
	l := limit.LeaseLimit{Limit: 1 << 20, TTL: 3600 * second}
	p := NewPolicy(policy.Policy{Kind: limit.KindLeases, Limit: l.Params(), Scale: 100})
	tx := ks.Begin(t0)
	defer tx.End()
	for i := range limit.MaxLeases {
		if r, err := tx.Acquire([]byte("k"), l, 1, limit.Consume, fmt.Append(nil, i)); err != nil || r.Allowed != 1 {
			t.Fatal(i, r, err)
		}
	}
	if r, err := tx.Acquire([]byte("k"), l, 1, limit.Consume, []byte("new")); err != nil || r.Allowed != 0 || r.WaitMs != 3_600_000 {
		t.Errorf("%+v, %v", r, err)
	}
	if d, err := tx.Limit(&p, []byte("k"), 1, limit.Consume, []byte("new")); err != nil || d.Reason != ReasonQuota {
		t.Errorf("under a policy: %+v, %v", d, err)
	}
	all := []Request{{Policy: &p, Key: []byte("other"), Cost: 1, ID: []byte("new")}, {Policy: &p, Key: []byte("k"), Cost: 1, ID: []byte("new")}}
	if at, err := tx.LimitAll(all); at != 1 || err != nil || tx.Kind([]byte("other")) != limit.None {
		t.Errorf("together: %d, %v, and the other key holds %v", at, err, tx.Kind([]byte("other")))
	}
	all[1].ID = []byte("7") // is there, and lives on
	if at, err := tx.LimitAll(all); at != -1 || err != nil {
		t.Errorf("a renewal: %d, %v", at, err)
	}
}

func TestEveryKeyspaceDecidesByDefinitionAtFullSize(t *testing.T) { decideByDefinition(t, rapid.Check) }

func TestAReservationEndsWhereAPlainChargeWouldAtFullSize(t *testing.T) {
	compareReservations(t, rapid.Check)
}

func TestAnUndoReachesAnIdleKeyAtFullSize(t *testing.T) { compareUndos(t, rapid.Check) }

func TestPlansDoNotDestroyOneAnotherAtFullSize(t *testing.T) { comparePlansWithModel(t, rapid.Check) }

func TestEachUnitIsBilledOnceAtFullSize(t *testing.T) { compareBillsWithModel(t, rapid.Check) }

func TestTheOverlayDecidesAsTheKeyspaceDoesAtFullSize(t *testing.T) {
	compareOverlayWithKeyspace(t, rapid.Check)
}

func TestNoFloodEvictsLongBilledReceiptsAtFullSize(t *testing.T) { floodBilledReceipts(t, 10*1024) }

func TestSettlingIsExactAtFullSize(t *testing.T) { settleExactly(t, 30) }

func TestSettlingCreatesNoUnitAtFullSize(t *testing.T) { settleThroughEdits(t, 300) }

func TestAtomicRemembersABoundedNumberOfReads(t *testing.T) {
	ks := newKeyspace(t, Options{})
	o := ks.NewOverlay()
	ks.Atomic(o, t0, func(tx *Tx) bool {
		for i := range maxReadSet + 100 {
			_ = tx.Set(filler(i), nil, t0) // expired at once, so this only reads
		}
		if len(o.entries) > maxReadSet {
			t.Errorf("%d keys are held", len(o.entries))
		}
		_, err := tx.Add([]byte("n"), 1)
		return err == nil
	})
	at(ks, t0, func(tx *Tx) {
		if n, err := tx.Add([]byte("n"), 0); n != 1 {
			t.Errorf("the write after them: %d, %v", n, err)
		}
	})
}

// One search sees only some of the stripes, and fewer unbilled receipts than its list has room for.
func TestUnbilledReceiptsOfOtherStripesGoFirst(t *testing.T) {
	const room, unbilled = 2 * victimSample, 1000
	s := &site{t: t, way: "direct", now: midnight, ks: newKeyspace(t, Options{Shards: 16, MaxMemory: 8 * room * receiptBytes})}
	s.setPolicy(billedSpec)
	s.addOther("fixed-window 1000000 1d")
	s.inBatches(unbilled, s.reserving("other", "k", MaxReceiptTTL))
	s.inBatches(room-100, s.reserving("api", "k", 10*minuteNs))
	if known := s.countKnown("api:k", room-100); known != room-100 || s.countKnown("other:k", unbilled) > 100 {
		t.Errorf("%d of %d billed receipts are left: %+v", known, room-100, s.ks.ReceiptStats())
	}
}

// TestAnnouncedKeysMakeRoom fails when memory cannot be freed for a key that was
// announced, because its transaction holds the locks.
func TestAnnouncedKeysMakeRoom(t *testing.T) {
	ks, err := New(Options{MaxMemory: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	tx := new(Tx)
	fill := func(now int64, n int) (refused int) {
		for i := 0; i < n; i += MaxAhead {
			ks.BeginInto(tx, now)
			var keys [][]byte
			for j := range MaxAhead {
				keys = append(keys, fmt.Appendf(nil, "%d:%d", now, i+j))
			}
			tx.Ahead(keys)
			for _, key := range keys {
				if _, err := tx.Throttle(key, aheadLimit, 5, limit.Consume); err != nil {
					refused++
				}
			}
			tx.End()
		}
		return refused
	}
	if fill(1e18, 40_000) == 0 {
		t.Fatal("the memory holds too much for this test")
	}
	if n := fill(1e18+10e9, 5_000); n > 0 {
		t.Errorf("%d of 5000 were refused though all keys before were full again", n)
	}
	if !free(ks) {
		t.Error("a lock is held after the end")
	}
}

func TestTheReserveBeginsAboveWhatALowerLimitFinds(t *testing.T) {
	eachWayToWrite(t, func(t *testing.T, k *fullKeyspace) {
		k.fill()
		k.SetMaxMemory(0)
		large := bytes.Repeat([]byte("x"), 4<<20)
		k.must("set", func(tx *Tx) error { return tx.Set([]byte("a"), large, Forever) })
		k.SetMaxMemory(fullAt)
		k.must("rename of more than the reserve", func(tx *Tx) error { return tx.Rename([]byte("a"), []byte("b")) })

		restarted := newKeyspace(t, Options{MaxMemory: fullAt, Shards: 4})
		for _, chunk := range dumped(k.Keyspace, 1<<20) {
			if err := restarted.Load(chunk); err != nil {
				t.Fatal(err)
			}
		}
		r := &fullKeyspace{restarted, t, k.way, restarted.NewOverlay(), k.now}
		r.exhaust("after a restart", r.budget.Used()+1<<20, growFiller)

		k.must("growth", func(tx *Tx) error { return growFiller(tx, 0) })
		k.must("delete", func(tx *Tx) error { tx.Delete([]byte("b")); return nil })
		k.Sweep(1)
		k.exhaust("after memory was freed", max(fullAt, k.budget.Used())+1<<20, growFiller)
	})
}

// HISTORY gives every counter a ledger, also above the limit. That must not keep an operator from blocking a key.
func TestHistoriesLeaveTheReserve(t *testing.T) {
	const keys = 16_000
	s := newSite(t, "replicated", 0)
	useAll := func(tx *Tx) (err error) {
		for i := 0; i < keys && err == nil; i++ {
			_, err = tx.Limit(s.policy(tx), apiKey(fmt.Sprint(i)), 1, limit.Consume, nil)
		}
		return err
	}
	s.setPolicy("calendar-window 100 month")
	s.must(useAll)
	s.ks.SetMaxMemory(s.ks.UsedMemory())
	reserve := s.ks.budget.Above(stepsToOverride)
	s.setPolicy("calendar-window 100 month HISTORY 1")
	s.must(useAll)
	over := s.ks.UsedMemory() - s.ks.MaxMemory()
	if left := s.ks.budget.Above(stepsToOverride) - over; over <= reserve || left != reserve {
		t.Errorf("%d bytes above the limit, and %d are left of a reserve of %d", over, left, reserve)
	}
	s.override("0", "BLOCK")
	s.wantError(ErrOOM)(s.decide("new", "", 1, limit.Consume))
}

func TestTheLatestSettlementsOutlastOlderOnesAtFullSize(t *testing.T) {
	settleAfterOldSettlements(t, 3*1024)
}

func TestSettledReceiptsMayFillTheBoundAtFullSize(t *testing.T) { fillBoundWithSettlements(t, 10) }

func TestAFloodOfIDsSparesTheReservationsOfAnyBilledPolicyAtFullSize(t *testing.T) {
	floodBilledReservation(t, 3*1024)
}

func TestTheLongestPrefixWinsAtFullSize(t *testing.T) { compareNetworksWithModel(t, 1500) }

func TestAChangeOfALargeLogCostsItsChangeAtFullSize(t *testing.T) { growReplicatedLog(t, 50_000) }

func TestCustomersStayLimitedAndBilledWhileTheirHistoriesOutgrowTheMemory(t *testing.T) {
	const customers, months = 1000, 5
	eachSite(t, 0, func(s *site) {
		s.setPolicy("calendar-window 100 month HISTORY 12")
		s.goTo(month(1))
		s.useAll("customer", customers)
		s.ks.SetMaxMemory(s.ks.UsedMemory() * 100 / 84)
		for m := 2; m <= months; m++ {
			s.goTo(month(m))
			if s.useAll(fmt.Sprint("flood", m), customers) == 0 {
				s.t.Fatal("the memory is not full")
			}
			if n := s.useAll("customer", customers); n > 0 {
				s.t.Fatalf("month %d: %d customers found no memory", m, n)
			}
		}
		s.must(func(tx *Tx) error {
			var u Usage
			for i := range customers {
				tx.Usage(s.policy(tx), apiKey(fmt.Sprint("customer", i)), &u)
				if u.Counted != 1 || u.Current.Used != 1 || len(u.Past) != months-1 {
					return fmt.Errorf("customer %d: %+v", i, u)
				}
			}
			return nil
		})
	})
}

// Between the steps, tables grow and shrink, counters move in memory, and keys get their ledgers.
func TestScanUsageShowsEachKeyOnce(t *testing.T) {
	const keys = 4000
	for _, stripes := range []int{1, 4} {
		random := rand.New(rand.NewPCG(1, 2))
		tx := newKeyspace(t, Options{Shards: stripes}).Begin(1_900_000_000 * second)
		key := func(i int) []byte { return fmt.Append(nil, "pro:", i) }
		use := func(key []byte) {
			if _, err := tx.Limit(tx.Policy(proName), key, 1, limit.Force, nil); err != nil {
				t.Fatal(err)
			}
		}
		setPro(t, tx, "100 month")
		for i := range keys {
			use(key(i))
		}
		setPro(t, tx, "100 month HISTORY 1")
		seen := map[string]int{}
		for cursor, step := uint64(0), 0; step == 0 || cursor != 0; step++ {
			cursor = tx.ScanUsage([]byte("pro:"), cursor, 1, func(key []byte) { seen[string(key)]++ })
			for range 200 {
				k := key(random.IntN(2 * keys))
				tx.Delete(k)
				use(k)
			}
			for i := 0; step < 6 && i < 4*keys; i++ {
				if other := fmt.Append(nil, "other:", i); !tx.Delete(other) {
					_ = tx.Set(other, []byte("1"), Forever)
				}
			}
		}
		for i := range 2 * keys {
			if n := seen[string(key(i))]; n > 1 || (n == 0 && i < keys) {
				t.Fatalf("%d stripes: key %d was shown %d times", stripes, i, n)
			}
			delete(seen, string(key(i)))
		}
		tx.End()
		if len(seen) > 0 {
			t.Errorf("%d keys without the prefix were shown", len(seen))
		}
	}
}

// TestFullKeysMakeRoomWhereverTheyAre fails when OOM is the answer although
// another database, or another stripe, holds nothing but full buckets.
func TestFullKeysMakeRoomWhereverTheyAre(t *testing.T) {
	for _, stripes := range []int{1, 64} {
		ks := newKeyspace(t, Options{MaxMemory: 4 << 20, Shards: stripes})
		n := fillUp(t, ks, t0, bucket(10, 1, second))
		for i := range 200 {
			tx := ks.Begin(t0 + 3600*second)
			tx.Select(uint8(1 + i%3))
			var err error
			key := []byte(fmt.Sprint("n", i))
			switch i % 3 {
			case 0:
				_, err = tx.Throttle(key, still(10), 1, limit.Consume)
			case 1:
				_, err = tx.Leak(key, still(10), 1, limit.Consume)
			case 2:
				_, err = tx.Window(limit.KindLog, key, limit.WindowLimit{Limit: 5, Period: limit.MaxPeriod}, 1, limit.Consume)
			}
			tx.End()
			if err != nil {
				t.Fatalf("%d stripes: key %d: %v, with %d full buckets elsewhere", stripes, i, err, n)
			}
		}
		if used := ks.Stats(t0).Memory; used > 4<<20 {
			t.Errorf("%d stripes: %d bytes in use", stripes, used)
		}
	}
}

func TestTheForecastSamplesManyKeys(t *testing.T) {
	const keys = 3 * historySample
	s := &site{t: t, way: "direct", ks: newKeyspace(t, Options{}), now: month(1).UnixNano()}
	s.setPolicy("calendar-window 100 month HISTORY 12")
	s.useAll("customer", keys)
	want := keys * (historyBytes(nil, 12+spareHistory) - historyBytes(nil, 0))
	if got := s.ks.Stats(-1).HistoryGrowth; got != want {
		t.Errorf("%d bytes, want %d", got, want)
	}
	first := s.ks.forecast
	s.useAll("late", 1)
	s.ks.Stats(-1)
	if s.ks.forecast != first {
		t.Error("it has sampled again")
	}
}

// TestTheOverlayRefusesWhatDoesNotFit fails when entries, of one new key each or of
// many, take more memory than there is, or when what is there already can no
// longer be decided on.
func TestTheOverlayRefusesWhatDoesNotFit(t *testing.T) {
	for _, each := range []int{1, 40_000} {
		t.Run(fmt.Sprint(each, " keys an entry"), func(t *testing.T) {
			const most = 1 << 20
			ks := newKeyspace(t, Options{MaxMemory: most, Shards: 1})
			o := ks.NewOverlay()
			l := limit.BucketLimit{Capacity: 5, Rate: rate(t, "1/h")}
			now, refused := int64(1e18), 0
			tx := o.Begin(now)
			for i := range 40_000 {
				if _, err := tx.Throttle(fmt.Appendf(nil, "key %d", i), l, 1, limit.Consume); errors.Is(err, ErrOOM) {
					refused++
				} else if err != nil {
					t.Fatal(err)
				}
				if (i+1)%each == 0 {
					if err := ks.Apply(now, o.Append(nil)); err != nil {
						t.Fatal(err)
					}
					tx = o.Begin(now)
				}
			}
			if used := ks.Stats(now).Memory; refused == 0 || refused > 38_000 || used > most+64<<10 {
				t.Fatalf("%d refused, %d bytes used", refused, used)
			}
			// What one entry needs is estimated, a little too high: fill what is left.
			for err, i := error(nil), 0; err == nil; i++ {
				if _, err = o.Begin(now).Throttle(fmt.Appendf(nil, "more %d", i), l, 1, limit.Consume); err == nil {
					err = ks.Apply(now, o.Append(nil))
				}
			}
			tx = o.Begin(now)
			// At the limit: what is there, what is refused, and looks.
			for used := int64(2); used <= 5; used++ {
				if r, err := tx.Throttle([]byte("key 0"), l, 1, limit.Consume); err != nil || r.Remaining != 5-used {
					t.Errorf("a bucket that is there: %+v, %v", r, err)
				}
			}
			if r, err := tx.Throttle([]byte("key 0"), l, 1, limit.Consume); err != nil || r.Allowed != 0 {
				t.Errorf("a refusal: %+v, %v", r, err)
			}
			if r, err := tx.Throttle([]byte("new"), l, 1, limit.Peek); err != nil || r.Allowed != 1 {
				t.Errorf("a look: %+v, %v", r, err)
			}
			writes := o.Writes()
			if _, err := tx.Window(limit.KindLog, []byte("new"), limit.WindowLimit{Limit: 5, Period: 1e9}, 1, limit.Consume); !errors.Is(err, ErrOOM) || o.Writes() != writes {
				// A log takes more than a bucket's record.
				t.Errorf("a new log: %v, %d writes", err, o.Writes()-writes)
			}
			// Nothing is full at the latest time seen, though it is by now; once that
			// has come, what is full makes room.
			later := now + int64(6*3600e9)
			if _, err := o.Begin(later).Window(limit.KindLog, []byte("new"), limit.WindowLimit{Limit: 5, Period: 1e9}, 1, limit.Consume); !errors.Is(err, ErrOOM) {
				t.Errorf("keys were swept that are full at a time that may never count: %v", err)
			}
			ks.Advance(later)
			if _, err := o.Begin(later).Window(limit.KindLog, []byte("new"), limit.WindowLimit{Limit: 5, Period: 1e9}, 1, limit.Consume); err != nil {
				t.Errorf("full keys make no room: %v", err)
			}
		})
	}
}

func TestAFrozenViewIsOfOneInstantAtFullSize(t *testing.T) { changeKeysUnderViews(t, rapid.Check) }

func TestInPlaceAndInFullDecideTheSameAtFullSize(t *testing.T) {
	compareInPlaceWithSlowPath(t, rapid.Check)
}
