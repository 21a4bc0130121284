package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// calendarShift is how much later calendar windows are in the time of decisions than on the wall clock, ns. Windows are
// stored in whole seconds, and rounding up keeps them from ending early. They do not follow a wall clock that is ahead,
// because a step forward would then renew a cluster's quotas.
func (tx *Tx) calendarShift() int64 {
	return min(max(tx.clockOffset, 0)+secondNs-1, tx.now) / secondNs * secondNs
}

// calendarWindowAt returns the window of a calendar policy that contains t, both in the time of decisions.
func (tx *Tx) calendarWindowAt(p *policy.Policy, t int64) limit.CalendarLimit {
	shift := tx.calendarShift()
	if p.IsLifetime() {
		shift = 0
	}
	l := limit.CalendarLimitOf(p.At(max(t-shift, 0)))
	l.Start, l.End = l.Start+shift, l.End+shift
	return l
}

// shiftedCalendarWindow returns the window for the key that was found, while the time of decisions is ahead. same says that it
// is the key's stored window, moved by a change of the offset.
//
// Setting the clock back must not renew a quota. So a count stays until the first boundary on the wall clock that is not
// before its stored end. If the clock went back past a boundary, that is the end of a window that has not begun yet.
func (tx *Tx) shiftedCalendarWindow(p *policy.Policy) (l limit.CalendarLimit, same bool) {
	l = tx.calendarWindowAt(p, tx.now)
	old := limit.CalendarLimitOf(tx.v.Limit)
	length := old.End - old.Start
	// Days have 23 to 25 hours and months 28 to 31 days. A greater difference is an edit of the period.
	samePeriod := max(l.End-l.Start, length)-min(l.End-l.Start, length) <= length/8
	switch {
	case tx.v.Kind != limit.KindCalendar || view.Quota(&tx.v).Used() == 0 || tx.now >= old.End || old.End == l.End || !samePeriod:
		return l, false
	case old.Start > tx.now: // it was moved before, and computing it again would evict the zone's cached window
		old.Limit = l.Limit
		return old, true
	case old.End-limit.CalendarLimitOf(p.At(old.End)).Start > tx.calendarShift():
		return l, false // no smaller offset explains its end: the zone or the billing day was edited, or the offset has shrunk
	}
	// An offset of more than a period explains any end. The margin keeps one that shrinks a little, as at each restart,
	// from adding a whole window.
	if own := tx.calendarWindowAt(p, old.End-length/16); own.End >= l.End && own.Start <= limit.MaxTime {
		return own, true
	}
	return l, false
}

// CalendarNow is the time that calendar windows and periods go by, unix ns of the wall clock.
func (tx *Tx) CalendarNow() int64 { return tx.now - tx.calendarShift() }

// windowAt returns the window of a calendar quota at a time of decisions, unix ns.
func windowAt(tx *Tx, p *Policy, at int64) grants.Window {
	w := tx.calendarWindowAt(&p.Policy, at)
	return grants.Window{Start: w.Start, End: w.End}
}

// isLifetime reports whether v is a counter that never expires.
func isLifetime(v *limit.Value) bool {
	return v.Kind == limit.KindCalendar && view.End(v.Limit) == limit.LifetimeEnd && view.Quota(v).Used() > 0
}
