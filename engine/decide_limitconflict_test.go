package engine

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// inline is a caller that sends its limit, so many in a period, with each request.
type inline struct {
	kind         limit.Kind
	most, period int64
}

func (c inline) ask(tx *Tx, cost int64, m limit.Mode) (limit.Result, error) {
	bucket := limit.BucketLimit{Capacity: c.most, Rate: limit.Rate{Count: c.most, Period: c.period}}
	switch c.kind {
	case limit.KindBucket:
		return tx.Throttle([]byte("k"), bucket, cost, m)
	case limit.KindLeak:
		return tx.Leak([]byte("k"), bucket, cost, m)
	}
	return tx.Window(c.kind, []byte("k"), limit.WindowLimit{Limit: c.most, Period: c.period}, cost, m)
}

// quarrel is a keyspace with a clock, on which callers decide directly or through an overlay.
type quarrel struct {
	*testing.T
	ks      *Keyspace
	now     int64
	overlay bool
}

const dayNs = 86400 * second

func eachQuarrel(t *testing.T, f func(q *quarrel, kind limit.Kind)) {
	for _, kind := range []limit.Kind{limit.KindBucket, limit.KindLeak, limit.KindFixed, limit.KindSliding, limit.KindLog} {
		for _, overlay := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, "/", overlay), func(t *testing.T) {
				f(&quarrel{t, newKeyspace(t, Options{Shards: 1}), t0 - t0%dayNs, overlay}, kind)
			})
		}
	}
}

func (q *quarrel) ask(c inline, cost int64, m limit.Mode) (r limit.Result) {
	var err error
	if q.overlay {
		o := q.ks.NewOverlay()
		if r, err = c.ask(o.Begin(q.now), cost, m); err == nil {
			err = q.ks.Apply(o.Now(), o.Append(nil))
		}
	} else {
		tx := q.ks.Begin(q.now)
		r, err = c.ask(tx, cost, m)
		tx.End()
	}
	if err != nil {
		q.Fatal(err)
	}
	return r
}

// passing sends n requests at once, and counts those that are allowed.
func (q *quarrel) passing(c inline, n int) (allowed int64) {
	for range n {
		allowed += q.ask(c, 1, limit.Consume).Allowed
	}
	return allowed
}

// alternate lets both callers send in turn until the longer limit holds.
func (q *quarrel) alternate(long, short inline) {
	for range 8 {
		q.passing(long, 1)
		q.passing(short, 1)
		q.now += 2 * short.period
	}
	q.passing(long, 1)
}

func TestAlternatingInlineLimitsStopResettingTheCounter(t *testing.T) {
	eachQuarrel(t, func(q *quarrel, kind limit.Kind) {
		long, short, passed := inline{kind, 10, dayNs}, inline{kind, 1, second}, int64(0)
		for range 200 {
			passed += q.passing(long, 11) + q.passing(short, 1)
			q.now += 2 * second
		}
		if passed != 90 { // eight counters are lost before the dispute is certain
			q.Errorf("%d pass at 10 a day", passed)
		}
		notes, _ := q.ks.Disputed().Take()
		if n := q.ks.Stats(q.now).Disputed; n != 199 || len(notes) != 1 || notes[0].Key != "k" {
			q.Errorf("%d requests are counted as disputed, and the notes are %+v", n, notes)
		}
	})
}

func TestTheShorterLimitStillAppliesInADispute(t *testing.T) {
	eachQuarrel(t, func(q *quarrel, kind limit.Kind) {
		long, short := inline{kind, 1000, dayNs}, inline{kind, 10, second}
		q.alternate(long, short)
		if got := q.passing(short, 20); got != 10 {
			q.Errorf("%d pass at 10 a second", got)
		}
		refused := q.ask(short, 1, limit.Consume)
		if r := q.ask(long, 0, limit.Peek); r.Remaining != 989 || refused.Limit != 10 || refused.Remaining != 0 {
			q.Errorf("the longer limit has %+v, and the shorter one %+v", r, refused)
		}
		q.now += refused.WaitMs*1e6 - 1e6
		early := q.passing(short, 1)
		q.now += 1e6
		if early != 0 || q.passing(short, 1) != 1 {
			q.Errorf("the wait of %+v is not exact", refused)
		}

		q.now += 2 * second
		q.ask(long, q.ask(long, 0, limit.Peek).Remaining-3, limit.Consume)
		if r := q.ask(short, 4, limit.Consume); r.Allowed != 0 || r.Remaining != 3 || r.WaitMs < 1000 {
			q.Errorf("with 3 left for the day: %+v", r)
		}
		if kind == limit.KindBucket {
			if r := q.ask(short, 20, limit.AtMost); r.Allowed != 3 || r.Remaining != 0 {
				q.Errorf("at most 20: %+v", r)
			}
		}
		if kind != limit.KindLeak {
			before := q.ask(long, 0, limit.Peek).Remaining
			if r := q.ask(short, 20, limit.Force); r.Allowed != 1 || r.Remaining != before-20 {
				q.Errorf("forced with %d left: %+v", before, r)
			}
		}
	})
}

func TestADisputeEndsWhenNobodySendsTheLongerLimit(t *testing.T) {
	eachQuarrel(t, func(q *quarrel, kind limit.Kind) {
		long, short := inline{kind, 10, dayNs}, inline{kind, 10, second}
		q.alternate(long, short)
		q.passing(long, 10)
		q.now += 59 * second
		held := q.passing(short, 20)
		q.now += second
		q.passing(short, 1)
		q.now += 2 * second
		if got := q.passing(short, 20); held != 0 || got != 10 {
			q.Errorf("%d pass within the minute, and %d after it", held, got)
		}
	})
}

func TestARareCallerWithALongerLimitIsNotResetForEver(t *testing.T) {
	eachQuarrel(t, func(q *quarrel, kind limit.Kind) {
		long, short, passed := inline{kind, 10, 7 * dayNs}, inline{kind, 1, second}, int64(0)
		for range 100 {
			passed += q.passing(long, 11)
			q.now += 180 * second
			passed += q.passing(short, 1)
			q.now += 2 * second
		}
		if passed > 120 { // eight counters are lost, and two more until it holds for four minutes
			q.Errorf("%d pass at 10 a week", passed)
		}
	})
}

func TestEditsOfAnInlineLimitAreNoDispute(t *testing.T) {
	eachQuarrel(t, func(q *quarrel, kind limit.Kind) {
		long, short := inline{kind, 10, 60 * second}, inline{kind, 10, second}
		for i := range 20 {
			q.passing(long, 10)
			q.passing(short, 1)
			q.now += 2 * second
			if q.passing(short, 20) != 10 {
				q.Fatalf("edit %d does not apply", i)
			}
			q.now += 3600 * second
		}
		if n := q.ks.Stats(q.now).Disputed; n != 0 {
			q.Errorf("%d requests are counted as disputed", n)
		}
	})
}
