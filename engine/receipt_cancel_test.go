package engine

import (
	"net/netip"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

const billedSpec = "calendar-window 100000000 month HISTORY 2"

func TestACancelStopsALateRequest(t *testing.T) {
	for _, spec := range append([]string{"concurrency 100 1h", "fixed-window 100 1d SHADOW"}, dailySpecs...) {
		t.Run(spec, func(t *testing.T) {
			eachSite(t, 0, func(s *site) {
				s.setPolicy(spec)
				s.settle("k", "a", 0, false)
				s.failOver()
				s.now += 29 * second
				s.wantError(ErrSettled)(s.decide("k", "a", 60, limit.Consume))
				s.settle("k", "a", 0, false)
				s.settle("k", "a", 7, false)
				s.now += 29 * second // the second cancel counts from its own time
				s.wantError(ErrSettled)(s.decide("k", "a", 60, limit.Consume))
				s.wantUsed("k", 0)
				s.take("other", "a", 60, ReasonOK)
				s.now += second
				s.take("k", "a", 60, ReasonOK)
			})
		})
	}
}

func TestOnlyACancelStopsARequest(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy(billedSpec)
		s.settle("k", "a", 7, false)
		s.take("k", "a", 0, ReasonOK) // how a client bills what a failure mode has allowed
		s.settle("k", "a", 7, true)
		s.wantUsed("k", 7)

		s.setPolicy("concurrency 100 1h") // a lease is released at any cost
		s.settle("seat", "a", 1, false)
		s.wantError(ErrSettled)(s.decide("seat", "a", 1, limit.Consume))
	})
}

func TestACancelStopsARequestOfANetworkOrAnExemptKey(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy(billedSpec)
		s.override("exempt", "OPEN")
		s.settle("exempt", "a", 0, false)
		s.wantError(ErrSettled)(s.decide("exempt", "a", 5, limit.Consume))

		s.override("10.0.0.0/8", "50 day")
		s.from = netip.MustParsePrefix("10.1.2.3/32")
		s.settle("k", "a", 0, false)
		s.wantError(ErrSettled)(s.decide("k", "a", 5, limit.Consume))
		s.take("k", "b", 3, ReasonOK)
		s.wantUsed("(10.0.0.0/8)k", 3)
	})
}

func TestAStoppedRequestChargesNoOtherLimit(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.setPolicy(billedSpec)
		s.settle("second", "a", 0, false)
		s.do(func(tx *Tx) {
			s.wantError(ErrSettled)(tx.LimitAll([]Request{s.request(tx, "first", "a", 5), s.request(tx, "second", "a", 5)}))
		})
		s.wantUsed("first", 0)
	})
}

func TestACancelSurvivesARestart(t *testing.T) {
	s := newSite(t, "replicated", 0)
	s.setPolicy(billedSpec)
	s.settle("k", "a", 0, false)
	s.use(restore(t, s.now, dumped(s.ks, 50)), restore(t, s.now, dumped(s.ks, 50)))
	s.wantError(ErrSettled)(s.decide("k", "a", 5, limit.Consume))
	s.settle("k", "a", 0, false)
}
