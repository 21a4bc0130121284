package engine

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The time of decisions never runs backwards, so it stays ahead of a wall clock that was set back. All stored times
// are times of decisions. This file converts between them and the unix times that clients send and expect.

const (
	millisecondNs = 1_000_000
	secondNs      = 1000 * millisecondNs
	minuteNs      = 60 * secondNs
)

// SetAhead says how far the time of decisions is ahead of the wall clock, or behind it if ns is negative. It counts in
// whole ms, for transactions that begin afterwards. It is not saved. Do not pass on the noise of a measurement: a unix
// time is read back as it was written only while the offset stays the same.
func (ks *Keyspace) SetAhead(ns int64) {
	ks.ahead.Store(min(max(ns, -limit.MaxTime), limit.MaxTime) / millisecondNs * millisecondNs)
}

// Ahead returns what SetAhead has set, ns; at first 0.
func (ks *Keyspace) Ahead() int64 { return ks.ahead.Load() }

// Wall converts a time of decisions to the wall clock, both unix ns and not below 0. Forever stays as it is.
func (tx *Tx) Wall(t int64) int64 { return shifted(t, -tx.ahead) }

// FromWall is the inverse of Wall.
func (tx *Tx) FromWall(t int64) int64 { return shifted(t, tx.ahead) }

// lastEnd is the latest end of a Redis value with a TTL, unix ns.
const lastEnd = (math.MaxInt64/millisecondNs - 1) * millisecondNs

func shifted(t, by int64) int64 {
	switch {
	case t == Forever:
		return t
	case by > 0 && t > lastEnd-by:
		return lastEnd
	}
	return max(t+by, 0)
}

// wallMinute converts the start of a minute to that of the nearest minute on the wall clock.
func (tx *Tx) wallMinute(t int64) int64 {
	return (tx.Wall(t) + minuteNs/2) / minuteNs * minuteNs
}

// calendarShift is how much later calendar windows are in the time of decisions than on the wall clock, ns. Windows are
// stored in whole seconds, and rounding up keeps them from ending early. They do not follow a wall clock that is ahead,
// because a step forward would then renew a cluster's quotas.
func (tx *Tx) calendarShift() int64 {
	return min(max(tx.ahead, 0)+secondNs-1, tx.now) / secondNs * secondNs
}

// calendarAt returns the window of a calendar policy that contains t, both in the time of decisions.
func (tx *Tx) calendarAt(p *policy.Policy, t int64) limit.CalendarLimit {
	shift := tx.calendarShift()
	if p.IsLifetime() {
		shift = 0
	}
	l := limit.CalendarLimitOf(p.At(max(t-shift, 0)))
	l.Start, l.End = l.Start+shift, l.End+shift
	return l
}

// calendarUnder returns the window for the key that was found, while the time of decisions is ahead. same says that it
// is the key's stored window, moved by a change of the offset.
//
// Setting the clock back must not renew a quota. So a count stays until the first boundary on the wall clock that is not
// before its stored end. If the clock went back past a boundary, that is the end of a window that has not begun yet.
func (tx *Tx) calendarUnder(p *policy.Policy) (l limit.CalendarLimit, same bool) {
	l = tx.calendarAt(p, tx.now)
	old := limit.CalendarLimitOf(tx.v.Limit)
	length := old.End - old.Start
	// Days have 23 to 25 hours and months 28 to 31 days. A greater difference is an edit of the period.
	samePeriod := max(l.End-l.Start, length)-min(l.End-l.Start, length) <= length/8
	switch {
	case tx.v.Kind != limit.KindCalendar || tx.v.W[0] == 0 || tx.now >= old.End || old.End == l.End || !samePeriod:
		return l, false
	case old.Start > tx.now: // it was moved before, and computing it again would evict the zone's cached window
		old.Limit = l.Limit
		return old, true
	case old.End-limit.CalendarLimitOf(p.At(old.End)).Start > tx.calendarShift():
		return l, false // no smaller offset explains its end: the zone or the billing day was edited, or the offset has shrunk
	}
	// An offset of more than a period explains any end. The margin keeps one that shrinks a little, as at each restart,
	// from adding a whole window.
	if own := tx.calendarAt(p, old.End-length/16); own.End >= l.End && own.Start <= limit.MaxTime {
		return own, true
	}
	return l, false
}
