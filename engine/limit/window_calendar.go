package limit

import "fmt"

// CalendarLimit allows Limit units from Start until just before End (unix ns, whole seconds). The caller finds the
// window that contains now, so this package needs no calendar.
//
// The state is one number: the units that were used in the window.
type CalendarLimit struct{ Limit, Start, End int64 }

// LifetimeEnd is the End of a window that never renews, unix ns. It is later than MaxTime.
const LifetimeEnd = MaxBan / calendarStep * calendarStep

// Params is the limit in stored form.
func (l CalendarLimit) Params() Params { return Params{A: l.Limit, B: l.Start, C: l.End} }

// CalendarLimitOf returns the limit from its stored form.
func CalendarLimitOf(p Params) CalendarLimit { return CalendarLimit{Limit: p.A, Start: p.B, End: p.C} }

// Decide decides on a request at time now, which must be in the window. It is allowed if count + cost ≤ Limit. Decide
// returns the new count. Modes are Consume, Peek and Force.
func (l CalendarLimit) Decide(count, cost int64, m Mode, now int64) (next int64, res Result) {
	remaining, left := l.Limit-count, ceilMillis(l.End-now)
	if l.End == LifetimeEnd {
		left = -1
	}
	res.Limit = l.Limit
	switch {
	case m == Force:
		res.Allowed = 1
		count, res.Forgotten = WindowLimit{Limit: l.Limit}.addCapped(count, cost)
	case cost <= remaining:
		res.Allowed = 1
		if m != Peek {
			count += cost
		}
	case cost > l.Limit:
		res.WaitMs = -1
	default:
		res.WaitMs = left
	}
	res.Remaining = l.Limit - count
	if count > 0 {
		res.ResetMs = left
	}
	return count, res
}

// Convert returns the count that carries over from the window old to the current window l.
//
// If the old window has ended, the result is 0. Otherwise the count is kept, so that an edit of the limit, time
// zone, period or billing day does not give anyone a second quota.
//
// The exception is a new time zone in which the next period has already begun; that period starts at 0. Convert
// assumes this case if both windows have the same period, and l begins in the second half of the old window and
// ends after it. For months and years, the windows must also overlap by less than a day, since a larger overlap
// means a different billing day.
//
// Nothing carries over if the bounds differ and either window is a lifetime window. A policy cannot be edited to or
// from a lifetime quota, so the old window belongs to an earlier policy with the same name.
func (l CalendarLimit) Convert(count int64, old CalendarLimit, now int64) int64 {
	if (old.End == LifetimeEnd || l.End == LifetimeEnd) && (l.End != old.End || l.Start != old.Start) {
		return 0
	}
	early := old.End - l.Start
	next := l.End > old.End && l.Start-old.Start > early
	shorter, longer := min(l.End-l.Start, old.End-old.Start), max(l.End-l.Start, old.End-old.Start)
	if (shorter >= shortestMonth && early >= shortestDay) || longer/2 > shorter {
		next = false
	}
	if now >= old.End || next {
		return 0
	}
	return count
}

// Lower bounds on the length of a local day and month, in ns. Daylight saving time advances clocks by up to two
// hours, and some zones have skipped a whole day.
const (
	shortestDay   = 22 * 3600 * calendarStep
	shortestMonth = 26 * 24 * 3600 * calendarStep
)

func (q *Request) decideCalendar(v *Value, now int64) (Result, bool) {
	l, count := CalendarLimitOf(q.Limit), v.W[0]
	if q.changesLimit(v) && !q.SameWindow {
		count = l.Convert(count, CalendarLimitOf(v.Limit), now)
	}
	effective := l
	if q.Mode != Force {
		effective.Limit = q.Admit
	}
	next, r := effective.Decide(count, q.Cost, q.Mode, now)
	if q.Mode == Force {
		r = q.withScaledLimit(r)
	} else if q.Admit != l.Limit && r.Refused() {
		_, full := l.Decide(count, q.Cost, q.Mode, now)
		q.Reduced = !full.Refused()
	}
	if q.isReadOnly(&r) || (next == v.W[0] && !q.changesLimit(v)) {
		return r, false
	}
	v.Kind, v.Limit, v.W = q.Kind, q.Limit, [3]int64{next}
	return r, true
}

// refundCalendar gives units back, like RefundFixed.
func (v *Value) refundCalendar(units int64, of Taken, now int64) Result {
	l := CalendarLimitOf(v.Limit)
	if of.Age > 0 {
		units = min(units, of.Units)
		if now-of.Age < l.Start {
			units = 0
		}
	}
	if now >= l.End { // clear the count of an ended window, whose value a ban has kept alive
		units = v.W[0]
	}
	v.W[0] = max(0, v.W[0]-units)
	v.W[1] = min(v.W[1], v.W[0]+1)
	return v.calendarStatus(now)
}

func (v *Value) calendarStatus(now int64) Result {
	l, count := CalendarLimitOf(v.Limit), v.W[0]
	if now >= l.End {
		count = 0
	}
	_, r := l.Decide(count, 0, Force, now)
	return r
}

func (v *Value) validateCalendar() error {
	l := CalendarLimitOf(v.Limit)
	switch {
	case l.Limit < 0 || l.Limit > MaxUnits:
		return fmt.Errorf("%w: %w", ErrDamaged, ErrLimit)
	case l.Start < 0 || l.Start > MaxTime || l.End <= l.Start || l.End > MaxBan || l.Start%calendarStep != 0 || l.End%calendarStep != 0:
		return fmt.Errorf("%w: calendar window has invalid bounds (start %d, end %d)", ErrDamaged, l.Start, l.End)
	case v.W[0] < 0 || v.W[0] > maxCount || v.W[1] < 0 || v.W[1] > v.W[0]+1 || v.W[2] != 0:
		return fmt.Errorf("%w: calendar window has invalid counts %v", ErrDamaged, v.W)
	}
	return nil
}

// calendarStep is one second in ns. Every calendar window starts and ends on a multiple of it, because time zone
// offsets are whole seconds.
const calendarStep = 1_000_000_000
