package grid

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const quarter = 250 * time.Millisecond

func TestWaitEndsAtTheNextMultiple(t *testing.T) {
	for _, c := range []struct{ sinceEpoch, want time.Duration }{
		{0, quarter},
		{1, quarter - 1},
		{quarter - 1, 1},
		{time.Hour, quarter},
		{time.Hour + 100*time.Millisecond, 150 * time.Millisecond},
		{-1, 1},
		{-quarter, quarter},
	} {
		if got := Until(time.Unix(0, int64(c.sinceEpoch)), quarter); got != c.want {
			t.Errorf("%v after the epoch: the wait is %v, want %v", c.sinceEpoch, got, c.want)
		}
	}
}

func TestJobsWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := time.Now() // a whole second
		runJob := func(start, period, work time.Duration, want ...time.Duration) {
			time.Sleep(start)
			var woken []time.Duration
			for range want {
				woken = append(woken, (<-time.After(Until(time.Now(), period))).Sub(origin))
				time.Sleep(work)
			}
			if !slices.Equal(woken, want) {
				t.Errorf("a job with period %v that works for %v woke at %v, want %v", period, work, woken, want)
			}
		}
		go runJob(7*time.Millisecond, quarter, time.Millisecond, quarter, 2*quarter, 3*quarter, 4*quarter)
		go runJob(130*time.Millisecond, 2*quarter, 0, 2*quarter, 4*quarter)
		runJob(0, quarter, quarter+time.Millisecond, quarter, 3*quarter, 5*quarter) // a slow round skips a multiple
	})
}
