//go:build !race

package engine

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/limit"
)

// review does what the server does each hour.
func (s *site) review() {
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		var keys [][]byte
		at(s.ks, s.now, func(tx *Tx) { keys, cursor = HistoriesOf(tx).ScanDue(cursor, 100) })
		s.do(func(tx *Tx) { HistoriesOf(tx).StoreMisdated(keys) })
		for _, key := range keys {
			s.do(func(tx *Tx) { HistoriesOf(tx).Review(key) })
		}
	}
}

// passTo moves the time on, with a sweep and a review.
func (s *site) passTo(t time.Time) {
	s.goTo(t)
	s.review()
	s.goTo(t)
}

// resetClock is restore --reset-clock.
func (s *site) resetClock(to time.Time) {
	s.t.Helper()
	s.checkCopy()
	chunk, err := ShiftChunk(nil, bytes.Join(dumped(s.ks, 1<<20), nil), s.now, to.UnixNano())
	s.now = to.UnixNano()
	options := Options{Shards: 4, Track: true}
	ks, copy := newKeyspace(s.t, options), newKeyspace(s.t, options)
	for _, into := range []*Keyspace{ks, copy} {
		into.Advance(s.now)
		if err == nil {
			err = into.Load(chunk)
		}
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.use(ks, copy)
}

func (s *site) wantPeriods(key, want string) {
	s.t.Helper()
	var u Usage
	s.do(func(tx *Tx) { tx.Usage(s.policy(tx), apiKey(key), &u) })
	var got []string
	for _, p := range append([]Period{u.Current}, u.Past...) {
		got = append(got, fmt.Sprint(p.Date.String()[:7], ":", p.Used))
	}
	if strings.Join(got, " ") != want {
		s.t.Errorf("%s has the periods %v, want %s", key, got, want)
	}
}

func (s *site) wantHistories(want int64) {
	s.t.Helper()
	for _, ks := range []*Keyspace{s.ks, s.copy} {
		if got := ks.Stats(s.now).Histories; got != want {
			s.t.Errorf("%d histories, want %d", got, want)
		}
	}
}

func (s *site) storedGaps() (all []gap.Gap) {
	s.do(func(tx *Tx) { all = GapsOf(tx).All() })
	return all
}

// bill lets two keys use 1, 2, 3 and 4 units from January to April.
func (s *site) bill() {
	s.setPolicy("calendar-window 100 month HISTORY 3")
	for m := 1; m <= 4; m++ {
		s.passTo(month(m))
		s.take("idle", "", int64(m), ReasonOK)
		s.take("busy", "", int64(m), ReasonOK)
	}
}

func TestHistoriesSurviveAStepOfTheClock(t *testing.T) {
	const whole = "2040-03:3 2040-02:2 2040-01:1"
	for _, months := range []int{2, 6, 600} {
		eachSite(t, 0, func(s *site) {
			s.bill()
			wrong := month(4+months).AddDate(0, 1, -2).Add(23 * time.Hour) // so the wrong month ends too
			for _, hours := range []time.Duration{0, 2} {
				s.passTo(wrong.Add(hours * time.Hour))
				s.take("busy", "", 10, ReasonOK)
			}
			s.resetClock(month(4).Add(3 * time.Hour))
			s.passTo(month(4).AddDate(0, 0, 20))
			s.take("busy", "", 1, ReasonOK)
			s.wantPeriods("idle", "2040-04:4 "+whole)
			s.wantPeriods("busy", "2040-04:25 "+whole)
			if gaps := s.storedGaps(); len(gaps) > 0 {
				s.t.Errorf("nothing is lost, but there are gaps: %v", gaps)
			}
			for _, m := range []int{6, 7} {
				s.passTo(month(m))
			}
			s.wantPeriods("idle", "2040-07:0 2040-04:4 "+whole)
		})
	}
}

func TestCorrectingTheWallClockKeepsHistoriesWithoutARestore(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.bill()
		wrong := month(4).AddDate(5, 0, 0)
		s.passTo(wrong)
		s.take("busy", "", 10, ReasonOK)
		s.ks.SetAhead(int64(wrong.Sub(month(4))))
		s.review()
		s.passTo(wrong.AddDate(0, 0, 40))
		s.wantPeriods("idle", "2040-05:0 2040-04:4 2040-03:3 2040-02:2 2040-01:1")
		at(s.ks, s.now, func(tx *Tx) {
			_, idle := HistoriesOf(tx).Misdated(apiKey("idle"))
			g, busy := HistoriesOf(tx).Misdated(apiKey("busy"))
			if idle || !busy || g.From > month(4).UnixNano() || g.From < month(4).UnixNano()-MaxReceiptTTL {
				s.t.Errorf("misdated: idle %v, busy %v, %v", idle, busy, g)
			}
		})
	})
}

func TestUsageThatCannotReturnToItsMonthLeavesAGap(t *testing.T) {
	for name, c := range map[string]struct {
		key         string
		step, lasts int // days
	}{
		"a new key":               {"new", 2000, 1},
		"the month has ended":     {"busy", 2000, 30},
		"the wrong one has begun": {"busy", 40, 31},
	} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, 0, func(s *site) {
				s.bill()
				stepped := month(4).AddDate(0, 0, 3)
				s.passTo(stepped.AddDate(0, 0, c.step))
				s.take(c.key, "", 10, ReasonOK)
				s.passTo(stepped.AddDate(0, 0, c.step+c.lasts))
				s.resetClock(stepped.AddDate(0, 0, c.lasts))
				gaps := s.storedGaps()
				if len(gaps) != 1 || gaps[0].Cause != gap.Clock || gaps[0].From > stepped.UnixNano() || gaps[0].From < month(4).UnixNano() {
					s.t.Errorf("the gaps are %v, want one from %v", gaps, stepped)
				}
			})
		})
	}
}

func TestTheHistoryOfAKeyThatHasLeftIsFreed(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.bill()
		for day := month(5); day.Before(month(9).AddDate(0, 0, 5)); day = day.AddDate(0, 0, 1) {
			if day.Equal(month(9)) {
				s.wantHistories(2)
			}
			s.passTo(day)
			if day.Day() == 2 {
				s.take("busy", "", 1, ReasonOK)
			}
		}
		s.wantHistories(1)
		s.do(func(tx *Tx) { tx.DeletePolicy([]byte("api")) })
		s.passTo(month(20))
		s.wantHistories(1)
		s.passTo(month(22))
		s.wantHistories(0)
	})
}

func TestWhatHasNoEndSurvivesAStepOfTheClock(t *testing.T) {
	eachSite(t, 0, func(s *site) {
		s.goTo(month(1))
		s.setPolicy("calendar-window 10 lifetime")
		s.override("acme", "x2")
		s.must(func(tx *Tx) error {
			_, err := GrantsOf(tx, s.policy(tx)).Add(apiKey("acme"), []byte("order"), 5)
			return err
		})
		s.take("acme", "", 7, ReasonOK)
		s.passTo(month(600))
		s.resetClock(month(1))
		if d, err := s.decide("acme", "", 1, limit.Consume); err != nil || d.Limit != 25 || d.Remaining != 17 {
			s.t.Errorf("%+v, %v, want 17 of 25", d, err)
		}
	})
}

// A program that embeds only the engine knows nothing of Review.
func TestSweepFreesHistoriesUnlessTheyAreReplicated(t *testing.T) {
	for replicated, want := range map[bool]int64{false: 0, true: 1} {
		ks := newKeyspace(t, Options{Shards: 4})
		if replicated {
			if err := ks.Apply(0, nil); err != nil {
				t.Fatal(err)
			}
		}
		s := &site{t: t, way: "direct"}
		s.use(ks, newKeyspace(t, Options{Shards: 4}))
		s.now = month(1).UnixNano()
		s.setPolicy("calendar-window 100 month HISTORY 1")
		s.take("left", "", 1, ReasonOK)
		for m := 2; m <= 8; m++ {
			ks.Advance(month(m).UnixNano())
			for range 4 * Databases {
				ks.Sweep(1)
			}
		}
		if got := ks.Stats(0).Histories; got != want {
			t.Errorf("replicated %v: %d histories, want %d", replicated, got, want)
		}
	}
}
