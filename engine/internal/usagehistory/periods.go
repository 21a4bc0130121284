// Package usagehistory is what a keyspace remembers of a counter beyond its life: the usage of past periods.
package usagehistory

import (
	"slices"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// Bounds of a ledger.
const (
	MaxKeep = 2000    // past periods: edits of the calendar can add some to the 1000 of a policy
	MaxUsed = 1 << 62 // units of a period; a sum stops there
)

const second = 1_000_000_000

// Period is the usage of a key in one calendar window.
type Period struct {
	Start, End int64         // unix ns of the wall clock, whole seconds; the periods of a key never overlap
	Date       calendar.Date // of Start, in the zone that the key had then, so that no edit moves it to another invoice
	LastDay    calendar.Date // by which it is invoiced, in the zone that the policy had; final once that day is over
	Limit      int64         // at the last request
	Used       int64         // units of all allowed requests, as they were settled
	Exempt     int64         // those of Used that an exemption kept off the counter

	Granted int64 // the period's grants and kept units, with those that were spent before a reset
	Overage int64 // those of Used that were neither exempt nor within the allowance
	Settled int64 // those of Used whose final cost came by a settlement; −1: unknown
	Carried int64 // the kept units that the key had at Start, and so in the idle periods just before

	// Itemized says that those four were recorded, as they are from format level 13 on. Otherwise they are 0.
	Itemized bool
	// Forgiven says that a reset has cleared a debt from the counter, which Overage still has.
	Forgiven bool
}

// Add adds units, which may be negative, to the exempt usage of p or to the rest. Neither falls below 0.
// Overage and Settled change only if they would exceed the usage that they are part of.
func Add(p *Period, units int64, exempt bool) {
	units = min(units, MaxUsed-p.Used)
	if exempt {
		units = max(units, -p.Exempt)
		p.Exempt += units
	}
	p.Used = max(p.Used+units, p.Exempt)
	p.Overage = min(p.Overage, p.Used-p.Exempt)
	p.Settled = min(p.Settled, p.Used)
}

// Remaining is what is left of the allowance, plus the grants, less the overage. Below 0 it is a debt.
func (p *Period) Remaining() int64 {
	used := p.Used - p.Exempt
	if !p.Itemized {
		return p.Limit - used
	}
	allowance := max(0, p.Limit-p.Granted)
	return max(0, allowance-(used-p.Overage)) + p.Granted - p.Overage
}

// Head is a ledger without its past, and also a change to one: it replaces the fields, and the period with the same
// Start, or else adds a later one. So a change is absolute, and its size does not depend on the length of the history.
type Head struct {
	Expires int64  // when its retention ends, unix ns: see Release
	Epoch   int64  // the HistoryEpoch of the policy under which it has last recorded, or a later LastCalendarEdit
	Opened  int64  // the time of decisions from which on requests count in the last period, unix ns
	Keep    int64  // how many periods before the last one are kept
	Period  Period // of a ledger, the last one; zero: none
}

// Ledger is the history of a key, unpacked from Stored.
type Ledger struct {
	Head
	past pastPeriods
}

// CountPast returns the number of periods before the last one.
func (l *Ledger) CountPast() int { return l.past.len() }

// AppendPast appends the periods before the last one, the oldest first.
func (l *Ledger) AppendPast(dst []Period) []Period {
	dst = slices.Grow(dst, l.past.len())
	for i := range l.past.len() {
		dst = append(dst, l.past.periodAt(i))
	}
	return dst
}

// First returns the oldest period, which may be the last one.
func (l *Ledger) First() Period {
	if l.past.len() == 0 {
		return l.Period
	}
	return l.past.periodAt(0)
}

// At returns the period in which a request has counted, by its time of decisions and its time on the wall clock, unix
// ns. The second alone would mislead after the clock was set back or the zone has changed.
func (l *Ledger) At(decided, wall int64) (p Period, ok bool) {
	if decided >= l.Opened {
		return l.Period, wall < l.Period.End
	}
	next := l.Period.Start
	for i, r := range slices.Backward(l.past.records()) {
		if decided >= r.opened {
			p = l.past.periodAt(i)
			return p, wall < p.End || p.End == next
		}
		next = r.startsAt()
	}
	return p, false
}

// After returns how many periods end after t, unix ns of the wall clock, and their usage that was not exempt.
func (l *Ledger) After(t int64) (periods, units int64) {
	for i, p := l.past.len(), l.Period; p.End > max(t, 0); p = l.past.periodAt(i) {
		periods, units = periods+1, units+min(p.Used-p.Exempt, MaxUsed-units)
		i--
		if i < 0 {
			break
		}
	}
	return periods, units
}

// Current returns the period in which a request counts at t, unix ns of the wall clock, when the calendar has the window
// w. It is the last period if that is still running. After an edit of the zone, the period or the billing day, that
// takes the end of w wherever the counter would keep its count. A period whose LastDay is before today may have been
// invoiced, so it takes no more requests.
func (l *Ledger) Current(w limit.CalendarLimit, t int64, today calendar.Date) (p Period, fresh bool) {
	p = l.Period
	p.Limit = w.Limit
	switch {
	case t >= p.End:
		return Period{Start: max(w.Start, p.End), End: w.End, Limit: w.Limit}, true
	case t < p.Start:
		return p, false
	case p.LastDay < today:
		start := w.Start
		if start <= p.Start {
			start = max(t/second*second, p.Start+second)
		}
		return Period{Start: start, End: max(w.End, start+second), Limit: w.Limit}, true
	case w.End == p.End:
		return p, false
	case w.Convert(1, limit.CalendarLimit{Start: p.Start, End: p.End}, t) == 0:
		return Period{Start: w.Start, End: w.End, Limit: w.Limit}, true
	}
	p.End = w.End
	return p, false
}
