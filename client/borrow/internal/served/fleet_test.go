package served

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

func perSecond(capacity, rate int64) limit.BucketLimit {
	return limit.BucketLimit{Capacity: capacity, Rate: limit.Rate{Count: rate, Period: int64(time.Second)}}
}

// figures are percentages: of requests, and for Used of the rate.
type figures struct {
	Local, Commands, Wrong, Used float64
	Over                         int64
}

// simulate runs borrowers on one key of 10,000 a second with a burst of 10,000. The figures are those of the last
// phase, except that Over is of all.
func simulate(t *testing.T, borrowers int, options string, phases ...phase) (f figures) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, "POLICY SET api 10000 10000/s "+options)
		fleet, ref, rng := w.fleet(borrowers), &reference{limit: perSecond(10_000, 10_000)}, rand.New(rand.NewPCG(1, 1))
		for _, p := range phases {
			o := w.drive(fleet, ref, rng, p)
			percent := func(n int64) float64 { return 100 * float64(n) / float64(o.requests) }
			f = figures{percent(o.local), percent(o.commands), percent(o.wrong), float64(o.used) / p.length.Seconds() / 100, f.Over + o.over}
		}
	})
	t.Logf("%5.1f %% local, %4.1f commands per 100, %5.2f %% wrong denials, %5.1f %% of the rate used, %d tokens above the limit",
		f.Local, f.Commands, f.Wrong, f.Used, f.Over)
	if f.Over > 0 {
		t.Error("the limit was exceeded")
	}
	return f
}

// steady is a load of so many percent of the rate, measured after it has settled.
func steady(percent float64, length time.Duration) []phase {
	return []phase{{length: 2 * time.Second, perSecond: 100 * percent}, {length: length, perSecond: 100 * percent}}
}

func TestAHundredBorrowersBelowTheLimit(t *testing.T) {
	if f := simulate(t, 100, "", steady(80, 3*time.Second)...); f.Local < 98 || f.Commands > 6 || f.Wrong >= 0.1 {
		t.Error("want at least 98 % local, at most 6 commands per 100, and under 0.1 % wrong denials")
	}
}
