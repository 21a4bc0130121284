//go:build !race

package engine

import (
	"fmt"
	"testing"
	"time"
)

func TestTheForecastIsWhatTheHistoriesThenTake(t *testing.T) {
	day := func(n int) time.Time { return month(1).AddDate(0, 0, n) }
	for name, c := range map[string]struct {
		spec          string
		period        func(int) time.Time
		periods, keys int
	}{
		"monthly": {"calendar-window 100 month HISTORY 12", month, 16, 1000},
		"short":   {"calendar-window 100 month HISTORY 1", month, 5, 1000},
		"daily":   {"calendar-window 100 day HISTORY 28", day, 32, 300},
	} {
		t.Run(name, func(t *testing.T) {
			s := &site{t: t, way: "direct", ks: newKeyspace(t, Options{Shards: 2}), copy: newKeyspace(t, Options{Shards: 1})}
			s.setPolicy(c.spec)
			var forecasts []int64
			note := func() {
				stats := s.ks.Stats(-1)
				forecasts = append(forecasts, stats.Memory+stats.HistoryGrowth)
			}
			for n := 1; n <= c.periods; n++ {
				s.goTo(c.period(n))
				if n > 1 {
					note() // the counters have expired
				}
				s.useAll("customer", c.keys)
				note()
			}
			took := s.ks.UsedMemory()
			for i, forecast := range forecasts {
				if forecast < took*9/10 || forecast > took*12/10 {
					t.Errorf("forecast %d is %d bytes, but the keys took %d", i, forecast, took)
				}
			}
		})
	}
}

func TestKeysThatHaveLeftAreNotForecastToGrow(t *testing.T) {
	s := newSite(t, "replicated", 0)
	s.setPolicy("calendar-window 100 month HISTORY 12")
	s.goTo(month(1))
	s.useAll("flood", 100)
	if leader, follower := s.ks.Stats(-1).HistoryGrowth, s.copy.Stats(-1).HistoryGrowth; leader == 0 || follower != leader {
		t.Errorf("at first, %d bytes on the leader and %d on a follower", leader, follower)
	}
	s.goTo(month(4))
	if growth := s.ks.Stats(-1).HistoryGrowth; growth != 0 {
		t.Errorf("%d bytes", growth)
	}
}

func TestTheForecastTellsOneTimeKeysFromCustomers(t *testing.T) {
	const keys = 50
	periods := func(n int64) int64 { return historyBytes(nil, n) - historyBytes(nil, 0) }
	for name, c := range map[string]struct{ returning, once int }{"one-time": {0, keys}, "mixed": {1, keys}, "customers": {keys, 0}} {
		t.Run(name, func(t *testing.T) {
			s := &site{t: t, way: "direct", ks: newKeyspace(t, Options{Shards: 2}), copy: newKeyspace(t, Options{Shards: 1})}
			s.setPolicy("calendar-window 100 day HISTORY 365")
			for day := range 8 {
				s.goTo(month(1).AddDate(0, 0, day))
				s.useAll("customer", c.returning)
				s.useAll(fmt.Sprintf("day%d-", day), c.once)
				least, most := int64(c.returning)*periods(350), int64(c.returning)*periods(367)+int64(c.once)*periods(10)
				if day == 0 {
					least, most = keys*periods(unprovenPeriods), (keys+1)*periods(unprovenPeriods)
				} else if day < 6 {
					most += 3 * int64(c.once) * periods(unprovenPeriods+10)
				} else {
					most += int64(c.once) * periods(3)
				}
				if got := s.ks.Stats(-1).HistoryGrowth; got < least || got > most {
					t.Errorf("day %d: %d bytes, want %d to %d", day, got, least, most)
				}
			}
		})
	}
}

func TestATrialKeyDoesNotHideTheFirstCustomers(t *testing.T) {
	s := newSite(t, "direct", 0)
	s.setPolicy("calendar-window 100 month HISTORY 12")
	s.goTo(month(1))
	s.useAll("trial", 1)
	s.goTo(month(4))
	s.useAll("customer", 100)
	if got, least := s.ks.Stats(-1).HistoryGrowth, 98*(historyBytes(nil, 12+spareHistory)-historyBytes(nil, 0)); got < least {
		t.Errorf("%d bytes, want at least %d", got, least)
	}
}
