package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/limit"
)

// eachBilledSite is eachSite for each reason why a policy is billed. The key k has a limit of 10,000.
func eachBilledSite(t *testing.T, memory int64, f func(s *site)) {
	for name, spec := range map[string]string{"history": "10000 month HISTORY 1", "lifetime": "10000 lifetime", "grants": "1 month"} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, memory, func(s *site) {
				s.setPolicy("calendar-window " + spec)
				if name == "grants" {
					s.topUp(9999)
				}
				f(s)
			})
		})
	}
}

func (s *site) topUp(units int64) {
	s.must(func(tx *Tx) error {
		_, err := GrantsOf(tx, s.policy(tx)).Add(apiKey("k"), []byte("order"), units)
		return err
	})
}

func (s *site) wantOpenGaps(want int64) {
	s.t.Helper()
	if got := s.ks.Stats(s.now).OpenGaps; got != want {
		s.t.Errorf("%d gaps are open, want %d", got, want)
	}
}

func forTenMinutes(r *Request) { r.TTL = 10 * minuteNs }

func TestALateCopyOfASettledRequestIsNotBilled(t *testing.T) {
	eachBilledSite(t, 0, func(s *site) {
		s.take("k", "long", 5000, ReasonOK, forTenMinutes)
		s.settle("k", "long", 50, true)
		s.take("k", "short", 5000, ReasonOK, func(r *Request) { r.TTL = second })
		s.settle("k", "short", 50, true)
		s.now += 29 * second
		s.wantError(ErrSettled)(s.decide("k", "short", 5000, limit.Consume))
		s.now += 7 * second
		s.wantError(ErrSettled)(s.decide("k", "long", 5000, limit.Consume))
		s.settle("k", "long", 50, true)
		s.settle("k", "short", 50, false)
		s.wantUsed("k", 100)
		s.now += 10*minuteNs - 36*second
		s.settle("k", "long", 50, false)
	})
}

func TestLossesOfAnyBilledPolicyAreReported(t *testing.T) {
	eachBilledSite(t, 0, func(s *site) {
		s.do(func(tx *Tx) { GapsOf(tx).AddLoss(gap.Loss{Cause: gap.Restore}) })
		s.wantOpenGaps(1)
		s.wantError(nil)(nil, s.deliver("a", 1, s.now, 7))
		if got := s.allowedOn(s.now); got[0] != 7 {
			s.t.Errorf("unrecorded requests: %v", got)
		}
	})
}

func TestAPlainQuotaIsNotBilled(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("calendar-window 10000 month")
		s.take("k", "a", 5000, ReasonOK, forTenMinutes)
		s.settle("k", "a", 50, true)
		s.now += settledTTL
		s.take("k", "a", 5000, ReasonOK)
		s.do((*Tx).FlushAll)
		s.wantOpenGaps(0)
	})
}

func TestAFlushOfUnspentGrantsIsAGap(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy("calendar-window 1 month")
		s.topUp(100)
		s.do((*Tx).FlushAll)
		s.wantOpenGaps(1)
	})
}
