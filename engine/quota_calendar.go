package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// calendarShift returns the offset, in ns, that converts calendar boundaries from wall-clock time to decision time.
// Windows are stored in whole seconds, so the offset is rounded up to keep them from ending early. It is never
// negative, because a forward jump of the wall clock would otherwise renew a cluster's quotas.
func (tx *Tx) calendarShift() int64 {
	return min(max(tx.clockOffset, 0)+secondNs-1, tx.now) / secondNs * secondNs
}

// calendarWindowAt returns the window of a calendar policy that contains t. Both are in decision time.
func (tx *Tx) calendarWindowAt(p *policy.Policy, t int64) limit.CalendarLimit {
	shift := tx.calendarShift()
	if p.IsLifetime() {
		shift = 0
	}
	l := limit.CalendarLimitOf(p.At(max(t-shift, 0)))
	l.Start, l.End = l.Start+shift, l.End+shift
	return l
}

// shiftedCalendarWindow returns the calendar window for the counter in tx.v while decision time is ahead of the
// wall clock. same is true if the result is the counter's stored window, merely moved by a change of the clock
// offset.
//
// Setting the clock back must not renew a quota, so a count is kept until the first wall-clock boundary at or after
// its stored end. If the clock went back past a boundary, the returned window has not begun yet.
func (tx *Tx) shiftedCalendarWindow(p *policy.Policy) (l limit.CalendarLimit, same bool) {
	l = tx.calendarWindowAt(p, tx.now)
	old := limit.CalendarLimitOf(tx.v.Limit)
	length := old.End - old.Start
	// Days have 23 to 25 hours and months 28 to 31 days. A larger difference means that the policy's period was
	// edited.
	samePeriod := max(l.End-l.Start, length)-min(l.End-l.Start, length) <= length/8
	switch {
	case tx.v.Kind != limit.KindCalendar || view.Quota(&tx.v).Used() == 0 || tx.now >= old.End || old.End == l.End || !samePeriod:
		return l, false
	case old.Start > tx.now: // already shifted; recomputing the window would evict the time zone's cached window
		old.Limit = l.Limit
		return old, true
	case old.End-limit.CalendarLimitOf(p.At(old.End)).Start > tx.calendarShift():
		return l, false // the window moved because the zone or billing day was edited, or the clock offset shrank
	}
	// If the clock offset exceeds one period, the last case above never matches. The offset also shrinks slightly
	// at times, as after each restart. The margin of length/16 keeps that from extending the count by a whole
	// window.
	if own := tx.calendarWindowAt(p, old.End-length/16); own.End >= l.End && own.Start <= limit.MaxTime {
		return own, true
	}
	return l, false
}

// CalendarNow returns the wall-clock time used to select calendar windows and periods, in unix ns.
func (tx *Tx) CalendarNow() int64 { return tx.now - tx.calendarShift() }

// windowAt returns the window of a calendar quota that contains the given decision time, in unix ns.
func windowAt(tx *Tx, p *Policy, at int64) grants.Window {
	w := tx.calendarWindowAt(&p.Policy, at)
	return grants.Window{Start: w.Start, End: w.End}
}

// isLifetime reports whether v is a counter that never expires.
func isLifetime(v *limit.Value) bool {
	return v.Kind == limit.KindCalendar && view.End(v.Limit) == limit.LifetimeEnd && view.Quota(v).Used() > 0
}
