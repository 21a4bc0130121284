//go:build !race

package engine

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// useAll lets so many keys use a unit each, and returns how many found no memory.
func (s *site) useAll(prefix string, keys int) (lacking int) {
	s.t.Helper()
	s.do(func(tx *Tx) {
		lacking = 0
		for i := range keys {
			_, err := tx.Limit(s.policy(tx), apiKey(fmt.Sprint(prefix, i)), 1, limit.Consume, nil)
			if err == ErrOOM {
				lacking++
			} else if err != nil {
				s.t.Fatal(err)
			}
		}
	})
	return lacking
}

// goTo moves the time on, and sweeps what has expired.
func (s *site) goTo(t time.Time) {
	s.now = t.UnixNano()
	for _, ks := range []*Keyspace{s.ks, s.copy} {
		ks.Advance(s.now)
		for ks.Sweep(64) {
		}
	}
}

func month(n int) time.Time { return time.Date(2040, time.Month(n), 2, 0, 0, 0, 0, time.UTC) }

func TestAKeyWithAnOverrideHasRoomUnderEachAlgorithm(t *testing.T) {
	for _, spec := range []string{
		"token-bucket 5 1/h", "leaky-bucket 5 1/h", "fixed-window 5 1h", "sliding-window 5 1h", "sliding-log 5 1h",
		"calendar-window 5 month", "calendar-window 5 month HISTORY 1", "concurrency 5 1h",
	} {
		t.Run(spec, func(t *testing.T) {
			eachSite(t, 0, func(s *site) {
				s.setPolicy(spec)
				for _, key := range []string{"one", "all", "other", "198.51.100.0/24"} {
					s.override(key, "x2")
				}
				s.ks.SetMaxMemory(1)
				s.ks.budget.Force(s.ks.headroomBytes(stepsToOverride)) // the reserve is used up too
				s.wantError(ErrOOM)(s.decide("new", "a", 1, limit.Consume))
				s.wantError(ErrOOM)(s.decide("198.51.100.7", "a", 1, limit.Consume))
				s.take("one", "a", 4, ReasonOK)
				s.take("one", "b", 6, ReasonOK)
				s.take("one", "c", 1, ReasonQuota)
				limitAll := func(keys ...string) (at int, err error) {
					s.do(func(tx *Tx) {
						at, err = tx.LimitAll([]Request{s.request(tx, keys[0], "d", 1), s.request(tx, keys[1], "d", 1)})
					})
					return at, err
				}
				if at, err := limitAll("new", "all"); at != 0 || err != ErrOOM {
					s.t.Errorf("with a new key: %d, %v", at, err)
				}
				if at, err := limitAll("all", "other"); at != -1 || err != nil {
					s.t.Errorf("without one: %d, %v", at, err)
				}
				s.wantError(ErrOOM)(s.decide("new", "a", 1, limit.Consume)) // though there are free slots now
				s.from = netip.MustParsePrefix("198.51.100.7/32")
				s.wantError(ErrOOM)(s.decide("alice", "a", 1, limit.Consume))
			})
		})
	}
}

func TestAKnownKeyHasRoomForASettlementAndALoanButNotForRedis(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("token-bucket 1000 1000/s")
		for _, key := range []string{"settled", "lent", "text"} {
			s.override(key, "x2")
		}
		s.take("settled", "a", 0, ReasonOK)
		s.ks.SetMaxMemory(1)
		s.ks.budget.Force(s.ks.headroomBytes(stepsToOverride))
		s.settle("settled", "a", 2000, true)
		s.take("settled", "b", 1, ReasonQuota)
		s.do(func(tx *Tx) {
			g, err := tx.Borrow(s.policy(tx), apiKey("lent"), &Borrowing{ID: []byte("a"), Want: 10})
			if err != nil || g.Allowed == 0 {
				s.t.Errorf("a loan: %+v, %v", g, err)
			}
			if err := tx.Set(apiKey("text"), []byte("text"), Forever); err != ErrOOM {
				s.t.Errorf("a string: %v", err)
			}
		})
	})
}

// The flood must neither fill the pages that returning customers get, nor find the reserve gone, on any node.
func TestReturningCustomersTakeOnlyTheirOwnMemory(t *testing.T) {
	const customers = 1500
	eachSite(t, 0, func(s *site) {
		s.setPolicy("fixed-window 5 1h")
		for i := range customers {
			s.override(fmt.Sprint("customer", i), "x2")
		}
		full := s.ks.UsedMemory()
		s.ks.SetMaxMemory(full)
		s.copy.SetMaxMemory(s.copy.UsedMemory())
		reserve := s.ks.headroomBytes(stepsToGrow)
		s.must(func(tx *Tx) error {
			for i := range 2 * customers {
				name := [...]string{"customer", "stranger"}[i%2]
				_, err := tx.Limit(s.policy(tx), apiKey(fmt.Sprint(name, i/2)), 1, limit.Consume, nil)
				if (err == nil) != (name == "customer") {
					return fmt.Errorf("%s %d: %v", name, i/2, err)
				}
			}
			return nil
		})
		if s.way == "replicated" {
			s.failOver()
		}
		taken := s.ks.UsedMemory() - s.ks.MaxMemory()
		if left := s.ks.headroomBytes(stepsToGrow) - taken; left < reserve*95/100 {
			s.t.Errorf("the customers took %d bytes, and left %d of a reserve of %d", taken, left, reserve)
		}
		s.goTo(time.Unix(0, s.now).Add(2 * time.Hour))
		s.ks.SetMaxMemory(2 * full)
		s.ks.Sweep(64)
		if left := s.ks.headroomBytes(stepsToGrow); left != reserve {
			s.t.Errorf("afterwards the reserve is %d, want %d", left, reserve)
		}
	})
}

func TestTheMemoryCapOfTheProcessEndsTheRoom(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("fixed-window 5 1h")
		s.override("acme", "x2")
		s.ks.SetMaxMemory(1)
		s.ks.SetMemoryCap(s.ks.UsedMemory())
		s.wantError(ErrOOM)(s.decide("acme", "", 1, limit.Consume))
		s.ks.SetMemoryCap(2 * s.ks.UsedMemory())
		s.take("acme", "", 1, ReasonOK)
	})
}
