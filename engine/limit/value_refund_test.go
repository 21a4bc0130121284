package limit

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// TestARefundGivesNothingTwice fails when a limiter that gets units back admits what one would
// refuse that was charged less from the beginning.
func TestARefundGivesNothingTwice(t *testing.T) {
	for _, kind := range []Kind{KindBucket, KindLeak, KindFixed, KindSliding, KindLog} {
		t.Run(kind.String(), func(t *testing.T) {
			t.Parallel()
			rapid.Check(t, func(t *rapid.T) {
				l := Params{A: rapid.Int64Range(1, 12).Draw(t, "limit"), C: rapid.SampledFrom([]int64{second, 3 * second, 10 * second}).Draw(t, "period")}
				if kind <= KindLeak {
					l.B = rapid.SampledFrom([]int64{1, 3, 7}).Draw(t, "count")
				}
				type due struct{ sent, taken, units int64 }
				var refunds []due
				refunded, less := newSpace(), newSpace()
				now := int64(1_764_500_000 * second)
				for range rapid.IntRange(2, 40).Draw(t, "steps") {
					now += rapid.SampledFrom([]int64{0, 1, 40 * millisecond, 333 * millisecond, second, 4 * second}).Draw(t, "passes")
					if i := rapid.IntRange(0, 4).Draw(t, "refund"); i < len(refunds) {
						r := refunds[i]
						refunds = append(refunds[:i], refunds[i+1:]...)
						refunded.do("k", request{refund: true, cost: r.units, of: Taken{max(1, now-r.sent), r.taken}}, now)
						continue
					}
					r := request{kind: kind, limit: l, cost: rapid.Int64Range(1, l.A).Draw(t, "cost")}
					if kind != KindLeak && rapid.IntRange(0, 9).Draw(t, "forced") == 0 {
						r.mode = Force
					}
					got, _ := refunded.do("k", r, now)
					if got.Allowed == 0 {
						continue
					}
					back := rapid.Int64Range(0, r.cost).Draw(t, "back")
					if back > 0 {
						delay := rapid.SampledFrom([]int64{0, 1, 50 * millisecond, 2 * second}).Draw(t, "delay")
						refunds = append(refunds, due{now - delay, r.cost, back})
					}
					r.cost -= back
					if res, _ := less.do("k", r, now); res.Allowed == 0 {
						t.Fatalf("%+v passes at %d with %+v, but after smaller charges it is refused: %+v", r, now, got, res)
					}
				}
			})
		})
	}
}

// TestARefundGivesBackWhatItCan works a refund through by hand: 100 units are taken, others
// come, and then 60 or 100 of them are given back.
func TestARefundGivesBackWhatItCan(t *testing.T) {
	const t0 = 1_764_500_000 * second
	bucket, window := Params{100, 100, second}, Params{A: 100, C: 2 * second}
	for _, c := range []struct {
		kind          Kind
		limit         Params
		later, others int64 // how much later, ms, others take how much
		age, units    int64 // ms, and units to be given back then, of 100
		remaining     int64
	}{
		{KindBucket, bucket, 0, 0, 1, 100, 100},
		{KindBucket, bucket, 500, 50, 500, 60, 50},    // 50 have refilled
		{KindBucket, bucket, 300, 30, 300, 60, 60},    // 30 have, and 60 are left
		{KindBucket, bucket, 1000, 100, 1000, 100, 0}, // all have
		{KindLeak, bucket, 1000, 100, 1000, 100, 0},
		{KindFixed, window, 1999, 0, 1999, 60, 60},
		{KindFixed, window, 2000, 100, 2000, 60, 0},
		{KindSliding, window, 1999, 0, 1999, 60, 60},
		{KindSliding, window, 3000, 50, 3000, 60, 30},  // half of the 60 still counts
		{KindSliding, window, 4000, 100, 4000, 100, 0}, // nothing does
		{KindLog, window, 1999, 0, 1999, 60, 60},
		{KindLog, window, 2000, 100, 2000, 100, 0},
	} {
		t.Run(fmt.Sprintf("%v, %d of %d back after %d ms", c.kind, c.units, 100, c.age), func(t *testing.T) {
			s := newSpace()
			take := func(units, at int64) {
				if r, _ := s.do("k", request{kind: c.kind, limit: c.limit, cost: units}, at); r.Allowed == 0 {
					t.Errorf("%d units were refused: %+v", units, r)
				}
			}
			take(100, t0)
			take(c.others, t0+c.later*millisecond)
			r, _ := s.do("k", request{refund: true, cost: c.units, of: Taken{c.age * millisecond, 100}}, t0+c.age*millisecond)
			if r.Remaining != c.remaining {
				t.Errorf("%+v, want %d left", r, c.remaining)
			}
		})
	}
}

// TestARefundToALogFindsItsEntry fails when units are taken off an entry that was made too long after
// the request was sent, or when a refund moves more entries than it may.
func TestARefundToALogFindsItsEntry(t *testing.T) {
	l := WindowLimit{Limit: 100_000, Period: 1000 * second}
	for _, c := range []struct {
		delay int64 // from when the request was sent to its entry
		after int   // how many entries came later
		back  int64
	}{{maxDelay, 0, 5}, {maxDelay + 1, 0, 0}, {1, maxLogMoved, 5}, {1, maxLogMoved + 1, 0}} {
		var g Log
		sent := int64(1000 * second)
		g.Apply(LogChange{At: sent + c.delay, Cost: 5})
		now := sent + 2*second
		for range c.after {
			now++
			g.Apply(LogChange{At: now, Cost: 1})
		}
		_, r := l.RefundLog(&g, 5, Taken{Age: now - sent, Units: 5}, now)
		if want := l.Limit - 5 - int64(c.after) + c.back; r.Remaining != want {
			t.Errorf("%+v: %d remain, want %d", c, r.Remaining, want)
		}
	}
}
