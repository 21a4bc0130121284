package engine

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/slot"
)

// smallMemory has room for 1,638 receipts.
const smallMemory = 1 << 20

// flood sends requests with the IDs from first to end-1, one a microsecond.
func (s *site) flood(first, end int) {
	for i := first; i < end; i++ {
		s.now += 1000
		s.take("k", strconv.Itoa(i), 1, ReasonOK)
	}
}

func TestSettledReceiptsGoFirstAndThenTheOldest(t *testing.T) {
	eachSite(t, smallMemory, func(s *site) {
		s.setPolicy("fixed-window 1000000 1d")
		s.flood(0, 1600)
		for i := 1000; i < 1400; i++ {
			s.settle("k", strconv.Itoa(i), 1, true)
		}
		s.flood(1600, 2000)
		if n := s.ks.ReceiptStats(); n.EvictedOpen != 0 || n.EvictedSettled != 2000-n.Stored || n.Size > smallMemory/8 {
			s.t.Fatalf("with settled receipts left: %+v", n)
		}
		s.flood(2000, 2500)
		n := s.ks.ReceiptStats()
		if n.EvictedSettled != 400 || n.EvictedOpen != 2100-n.Stored || n.Size > smallMemory/8 || n.LastEviction != s.now {
			s.t.Fatalf("without: %+v", n)
		}
		for i := range int64(1000) {
			s.settle("k", fmt.Sprint(i), 1, i >= n.EvictedOpen)
		}
		s.wantUsed("k", 2500)
		s.do((*Tx).FlushAll)
		if n := s.ks.ReceiptStats(); n.Stored != 0 || n.Size != 0 || n.Memory != 0 {
			s.t.Fatalf("after a flush: %+v", n)
		}
	})
}

// Without a memory limit, and at a rate that Sweep cannot follow, expired receipts must not pile up.
func TestNewReceiptsReplaceExpiredOnes(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("fixed-window 1000000 1d")
		for i := range 3000 {
			s.now += 10 * millisecondNs
			s.take("k", strconv.Itoa(i), 1, ReasonOK, func(r *Request) { r.TTL = second })
		}
		if n := s.ks.ReceiptStats(); n.Stored < 100 || n.Stored > 600 {
			s.t.Errorf("with 100 live receipts: %+v", n)
		}
	})
}

// Expired receipts count towards the limit until they are swept, and must not displace live ones.
func TestSweepHurriesWhenReceiptsAreNearTheirLimit(t *testing.T) {
	for live, want := range map[int]bool{1000: false, 1600: true} {
		s := newSite(t, "direct", smallMemory)
		s.setPolicy("fixed-window 1000000 1d")
		s.take("k", "short", 1, ReasonOK, func(r *Request) { r.TTL = second })
		s.flood(0, live)
		s.ks.Advance(s.now + 2*second)
		more := false
		for range 20 {
			more = s.ks.Sweep(4) || more
		}
		if stored := s.ks.ReceiptStats().Stored; more != want || stored != int64(live) {
			t.Errorf("with %d live receipts, Sweep returned %v and left %d", live, more, stored)
		}
	}
}

func TestReceiptsWorkWithFullMemory(t *testing.T) {
	eachSite(t, smallMemory, func(s *site) {
		s.setPolicy("fixed-window 1000000 1d")
		s.take("k", "", 1, ReasonOK)
		s.ks.SetMaxMemory(s.ks.UsedMemory())
		used, fresh := s.ks.UsedMemory(), strings.Repeat("n", 100)
		s.wantError(ErrOOM)(s.decide(fresh, "a", 1, limit.Consume))
		s.settle(fresh, "a", 1, false)
		s.flood(0, 1500)
		s.take("k", "1499", 1, ReasonRepeat)
		s.wantUsed("k", 1501)
		if s.ks.UsedMemory() != used {
			s.t.Fatalf("the keys have %d bytes, and had %d before the receipts", s.ks.UsedMemory(), used)
		}
		s.take(fresh, "b", 0, ReasonOK)
		s.settle(fresh, "b", 7, true)
		s.wantUsed(fresh, 7)
	})
}

func TestAnEvictedMarkStillHolds(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("fixed-window 100 1d")
		s.take("k", "before", 50, ReasonOK)
		s.del("k")
		s.now += second
		s.take("k", "after", 80, ReasonOK)
		freed := int64(0)
		s.do(func(tx *Tx) { freed = tx.evict(victim{key: apiKey("k"), at: midnight}) })
		if freed == 0 {
			s.t.Fatal("the mark is still there")
		}
		s.settle("k", "before", 0, true)
		s.settle("k", "after", 70, true)
		s.wantUsed("k", 70)
	})
}

func TestAShardEvictsOnlyItsOwnReceipts(t *testing.T) {
	s := newSite(t, "replicated", smallMemory)
	s.setPolicy("fixed-window 1000000 1d")
	s.take("moving", "oldest", 1, ReasonOK)
	owns := new(slot.Ownership)
	owns.Slots.Add(slot.Of(apiKey("k")))
	for i := range 2000 {
		s.now++
		s.must(func(tx *Tx) error {
			tx.Confine(owns)
			return tx.Decide(new(s.request(tx, "k", strconv.Itoa(i), 1)), limit.Consume)
		})
	}
	s.settle("k", "0", 1, false)
	s.settle("moving", "oldest", 1, true)
}

func TestOneTransactionLeavesBoundedReceipts(t *testing.T) {
	for way, want := range map[string]error{"atomic": errTooManyReceipts, "replicated": ErrTooLarge} {
		s := newSite(t, way, smallMemory)
		s.setPolicy("fixed-window 100 1d")
		if want == ErrTooLarge {
			s.o.MaxSize = 64 << 10
		}
		s.do(func(tx *Tx) {
			var err error
			for i := 0; i < 2000 && err == nil; i++ {
				err = tx.Decide(new(s.request(tx, "k", strconv.Itoa(i), 0)), limit.Consume)
			}
			s.wantError(want)(way, err)
		})
	}
}

func TestConcurrentEvictions(t *testing.T) {
	s := newSite(t, "direct", smallMemory)
	s.ks.SetJournal(nil)
	s.setPolicy("fixed-window 1000000 1d")
	var workers sync.WaitGroup
	for worker := range 4 {
		workers.Go(func() {
			own := &site{t: t, way: siteWays[worker%2], ks: s.ks, o: s.ks.NewOverlay(), now: s.now}
			for i := range 700 {
				own.now++
				id := fmt.Sprint(worker, "-", i)
				_, _ = own.decide("k", id, 1, limit.Consume)
				_, _ = own.decide(id, "", 1, limit.Consume)
				own.del(id)
			}
		})
	}
	workers.Wait()
	s.now += second
	s.flood(0, 300) // marks of the latest instant could not be evicted
	s.wantUsed("k", 3100)
	if s.ks.ReceiptStats().Size > smallMemory/8 {
		t.Errorf("%+v", s.ks.ReceiptStats())
	}
}
