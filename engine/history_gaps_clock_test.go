//go:build !race

package engine

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/gap"
)

// april is a time in the last month of bill.
func april(day, hour int) time.Time { return time.Date(2040, 4, day, hour, 0, 0, 0, time.UTC) }

// misdate lets busy use 10 units at a time under a clock that is ahead, which is then corrected.
func (s *site) misdate(right time.Time, step time.Duration) {
	s.passTo(right.Add(step))
	s.take("busy", "", 10, ReasonOK)
	s.ks.SetAhead(int64(step))
	s.review()
}

func TestMisdatedUsageLeavesAGapThatOutlastsTheStep(t *testing.T) {
	for _, step := range []time.Duration{time.Minute, 24 * time.Hour, 60 * time.Hour} {
		eachSite(t, 0, func(s *site) {
			s.bill()
			right := april(31, 0).Add(-30 * time.Second)
			s.misdate(right, step)
			want := gap.Gap{Cause: gap.Clock, From: right.UnixNano(), To: april(31, 0).UnixNano(), Curable: april(31, 0).UnixNano(), Policy: "api"}
			if gaps := s.storedGaps(); len(gaps) != 1 || gaps[0] != want {
				s.t.Fatalf("step %v: the gaps are %+v, want %+v", step, gaps, want)
			}
			s.do(func(tx *Tx) { GapsOf(tx).Accept(want.ID(), "") })
			s.ks.SetAhead(int64(step + 4*time.Second)) // as another leader measures it
			s.review()
			s.passTo(month(6))
			if gaps := s.storedGaps(); len(gaps) != 1 || gaps[0].Accepted == 0 {
				s.t.Errorf("step %v: after the acceptance, the gaps are %+v", step, gaps)
			}
		})
	}
}

func TestResettingTheClockRemovesTheGapOnlyWithItsCause(t *testing.T) {
	const step = 24 * time.Hour
	eachSite(t, 0, func(s *site) {
		s.bill()
		s.misdate(april(30, 6), step)
		s.resetClock(april(30, 7))
		s.wantPeriods("busy", "2040-04:14 2040-03:3 2040-02:2 2040-01:1")
		if gaps := s.storedGaps(); len(gaps) > 0 {
			s.t.Errorf("all is moved back, but there are gaps: %v", gaps)
		}
	})
	// The first of two wrong days has come, so its ledger no longer shows the mistake.
	eachSite(t, 0, func(s *site) {
		s.setPolicy("calendar-window 100 day HISTORY 30")
		s.passTo(april(11, 6))
		s.take("early", "", 1, ReasonOK)
		s.misdate(april(10, 6), 5*step)
		s.resetClock(april(12, 6))
		gaps := s.storedGaps()
		covers := len(gaps) > 0 && gaps[0].Policy+gaps[len(gaps)-1].Policy == "api"
		if !covers || gaps[len(gaps)-1].To != april(12, 6).UnixNano() {
			s.t.Errorf("the gaps are %+v, want the stored one up to the reset", gaps)
		}
	})
}

func TestSmallCorrectionsAndEditsAreNoSteps(t *testing.T) {
	for name, change := range map[string]func(s *site){
		"a correction at midnight": func(s *site) { s.misdate(april(31, 0).Add(-5*time.Second), 5*time.Second) },
		"a step within the month":  func(s *site) { s.misdate(april(20, 0), 72*time.Hour) },
		"edits under an offset": func(s *site) {
			s.misdate(april(20, 0), 72*time.Hour)
			for i, edit := range []string{"month TZ Pacific/Kiritimati", "month TZ Pacific/Pago_Pago", "day", "month DAY 21", "month DAY 20"} {
				s.passTo(april(23, 11+5*i))
				s.setPolicy("calendar-window 100 " + edit + " HISTORY 3")
				s.take("busy", "", 1, ReasonOK)
				s.take(edit, "", 1, ReasonOK)
				s.review()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, 0, func(s *site) {
				s.bill()
				change(s)
				stored := s.storedGaps()
				s.resetClock(time.Unix(0, s.now-s.ks.Ahead()))
				if gaps := append(stored, s.storedGaps()...); len(gaps) > 0 {
					s.t.Errorf("there are gaps: %v", gaps)
				}
			})
		})
	}
}
