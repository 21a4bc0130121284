package limit

import (
	"fmt"
)

// WindowLimit is the limit of a window: Limit units per Period (ns).
//
// Fixed and sliding windows begin at multiples of the period since the unix
// epoch, so that all keys and nodes agree on them and nothing has to be stored
// to find them (windows of a week begin on Thursdays, UTC).
type WindowLimit struct{ Limit, Period int64 }

// Check returns ErrLimit, ErrLogLimit or ErrPeriod if the limit is outside the bounds within which algorithm k is
// exact.
func (l WindowLimit) Check(k Kind) error {
	switch {
	case k == KindLog && (l.Limit < 1 || l.Limit > MaxLogLimit):
		return ErrLogLimit
	case l.Limit < 1 || l.Limit > MaxUnits:
		return ErrLimit
	case l.Period < MinPeriod || l.Period > MaxPeriod:
		return ErrPeriod
	}
	return nil
}

// Params is the limit in stored form.
func (l WindowLimit) Params() Params { return Params{A: l.Limit, C: l.Period} }

// WindowLimitOf is the inverse of WindowLimit.Params.
func WindowLimitOf(p Params) WindowLimit { return WindowLimit{Limit: p.A, Period: p.C} }

// maxForcedCount returns the highest count that mode Force can reach.
func (l WindowLimit) maxForcedCount() int64 { return l.Limit + MaxUnits }

// addCapped returns count + cost, capped at maxForcedCount. A count that already exceeds the cap, from an earlier
// and higher limit, is not lowered. lost is the part of cost that was not added.
func (l WindowLimit) addCapped(count, cost int64) (sum, lost int64) {
	sum = max(count, min(count+cost, l.maxForcedCount()))
	return sum, count + cost - sum
}

// Share returns the limit that each of n nodes enforces locally. See BucketLimit.Share.
func (l WindowLimit) Share(n int64) WindowLimit {
	if n > 1 {
		l.Limit = max(min(l.Limit, 1), l.Limit/n)
	}
	return l
}

func (q *Request) decideWindow(v *Value, now int64) (r Result, store bool) {
	l, old := WindowLimitOf(q.Limit), WindowLimitOf(v.Limit)
	effective := l
	if q.Mode != Force {
		effective.Limit = q.Admit
	}
	forgotten, next := int64(0), *v
	var full Result
	if q.Kind == KindFixed {
		w := v.Fixed()
		if q.changesLimit(v) {
			w = l.ConvertFixed(w, old, now)
		}
		before := w
		w, r = effective.DecideFixed(w, q.Cost, q.Mode, now)
		next.SetFixed(w)
		if q.Admit != l.Limit && r.Refused() {
			_, full = l.DecideFixed(before, q.Cost, Peek, now)
		}
	} else {
		s := v.Sliding()
		if q.changesLimit(v) {
			s, forgotten = l.ConvertSliding(s, old, now)
		}
		before := s
		s, r = effective.DecideSliding(s, q.Cost, q.Mode, now)
		next.SetSliding(s)
		if q.Admit != l.Limit && r.Refused() {
			_, full = l.DecideSliding(before, q.Cost, Peek, now)
		}
	}
	q.Reduced = full.Allowed > 0
	if q.Mode == Force {
		r = q.withScaledLimit(r)
	}
	if q.isReadOnly(&r) {
		return r, false
	}
	r.Forgotten += forgotten
	// A denial under an unchanged limit stores nothing, even if a sliding window has advanced to the next period.
	if !q.changesLimit(v) && (next.W == v.W || r.Allowed == 0) {
		return r, false
	}
	*v = next
	v.Kind, v.Limit = q.Kind, q.Limit
	return r, true
}

// maxCount is the largest valid count of a window, whatever its current limit. Force can reach it under the highest
// limit, and lowering the limit keeps the count.
const maxCount = 2 * MaxUnits

func (v *Value) validateWindow() error {
	l := WindowLimitOf(v.Limit)
	if err := l.Check(v.Kind); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	switch {
	case v.Limit.B != 0:
		return fmt.Errorf("%w: window has a rate count of %d, want 0", ErrDamaged, v.Limit.B)
	case v.W[0] < 0 || v.W[0] > MaxTime || v.W[0]%l.Period != 0:
		return fmt.Errorf("%w: window start %d is out of range or not a multiple of the period of %d ns", ErrDamaged, v.W[0], l.Period)
	case v.W[1] < 0 || v.W[1] > maxCount || v.W[2] < 0 || v.W[2] > maxCount:
		return fmt.Errorf("%w: window count is out of range (counts %d and %d)", ErrDamaged, v.W[1], v.W[2])
	case v.Kind == KindFixed && v.W[2] != 0:
		return fmt.Errorf("%w: fixed window has an unexpected second count", ErrDamaged)
	}
	return nil
}
