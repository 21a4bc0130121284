package engine

import (
	"fmt"
	"net/netip"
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

// The bound is a sum of estimates, so this test compares it with the memory of the tables.
func TestTheBoundOfReceiptsIsInBytes(t *testing.T) {
	const bound = 1 << 20
	long := strings.Repeat("k", 4070)
	reset := func(prefix string) func(s *site, tx *Tx, id string) error {
		return func(s *site, tx *Tx, id string) error {
			defer tx.Delete(apiKey(prefix + id))
			return tx.Decide(new(s.request(tx, prefix+id, "", 1)), limit.Consume)
		}
	}
	for name, c := range map[string]struct {
		requests int
		send     func(s *site, tx *Tx, id string) error
	}{
		"receipts": {20000, func(s *site, tx *Tx, id string) error {
			return tx.Decide(new(s.request(tx, "k", id, 1)), limit.Consume)
		}},
		"limits": {14000, func(s *site, tx *Tx, id string) error {
			r := s.request(tx, "k", id, 0)
			r.Policy = new(parsed(t, "fixed-window 1"+id+" 1d"))
			return tx.DecideInline(&r, limit.Consume)
		}},
		"networks": {5000, func(s *site, tx *Tx, id string) error {
			s.from = netip.MustParsePrefix("1111:2222:3333:4444:5555:6666:7777:8888/128")
			return tx.Decide(new(s.request(tx, long[:500], id, 1)), limit.Consume)
		}},
		"resets":      {24000, reset("{a}")},
		"long resets": {600, reset("{a}" + long)},
	} {
		for _, way := range []string{"direct", "replicated"} {
			t.Run(name+"/"+way, func(t *testing.T) {
				s := newSite(t, way, 8*bound)
				s.setPolicy("fixed-window 1000000 1d")
				s.override("1111:2222:3333:4444:5555:6666:7777:8880/124", "1000000 1h")
				s.take("first", "a", 1, ReasonOK)
				for batch := range c.requests / 4 {
					s.now += 1000
					s.must(func(tx *Tx) (err error) {
						for i := 0; i < 4 && err == nil; i++ {
							err = c.send(s, tx, strconv.Itoa(4*batch+i))
						}
						return err
					})
				}
				// Each of the four stripes has a page that is partly filled, and a spare one, for receipts and for marks.
				if n := s.ks.ReceiptStats(); n.EvictedOpen == 0 || n.Memory > bound+4*48<<10 || n.Memory < bound/2 || s.ks.UsedMemory() > bound/4 {
					t.Errorf("%+v, and %d bytes of keys", n, s.ks.UsedMemory())
				}
				s.checkCopy()
			})
		}
	}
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
	for way, want := range map[string]error{"atomic": errReceipts, "replicated": ErrTooLarge} {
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
