package policy

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// UndoLevel is the format level (see engine.FormatLevel) that introduced the undo of calendar edits. From this
// level, a policy records its last calendar edit, and a key records when an override with a different calendar
// ended.
const UndoLevel = 15

// undoWindow is how long a calendar edit can be undone by the next edit, in ns. It is longer than any month.
const undoWindow = 32 * dayNs

// calendarEdit is the last edit of a calendar quota's algorithm, period, billing day or time zone. The zero value
// means no edit.
type calendarEdit struct {
	at int64 // wall-clock time of the edit, unix ns

	// flags is a bit set of flagUndo and of calendarBit values for recently replaced calendars. An edit back to one
	// of those calendars counts as an undo.
	flags int64
}

// flagUndo is set if the edit restored a recently replaced calendar.
const flagUndo = 1

// calendarBit returns a bit that identifies p's period and billing day, or 0 if p has no calendar periods. These
// bits are stored, so they must not change.
func (p *Policy) calendarBit() int64 {
	switch {
	case !p.hasCalendarPeriods():
		return 0
	case p.BillingDay() != 0:
		return 1 << p.BillingDay()
	}
	return 1 << (calendar.MaxDay + 1 + int(calendarPeriodOf(view.Period(p.Limit)).unit))
}

// nextCalendarEdit returns the calendarEdit to store when p replaces old, which may be nil. p.coverage must already
// be set.
func (s *Set) nextCalendarEdit(p *Policy, old *Named) calendarEdit {
	if old == nil {
		return calendarEdit{}
	}
	last := old.calendarEdit
	unchanged := p.calendarBit() == old.calendarBit() && p.Zone == old.Zone
	if unchanged || s.mirror {
		return last
	}
	var flags int64
	if s.now-last.at <= undoWindow {
		flags = last.flags &^ flagUndo
	}
	isUndo := flags&p.calendarBit() != 0
	if isUndo {
		flags |= flagUndo
	}
	// Remember the old calendar, so that going back to it counts as an undo. Skip this if the current edit is
	// itself an undo, because going back would then repeat the mistake. However, an undo that moves idle keys to a
	// later invoice must be reversible too.
	if !isUndo || (old.hasCalendarPeriods() && old.invoiceMonth(s.now) < p.invoiceMonth(s.now)) {
		flags |= old.calendarBit()
	}
	// Usage histories are stamped with the edit time, so two edits at the same instant must get different times.
	at := max(s.now, last.at+1, p.coverage.epoch+1)
	return calendarEdit{at: at, flags: flags}
}

// invoiceMonth returns the month in which the current period ends, as a number like 202611. now is wall-clock time
// in unix ns.
func (p *Policy) invoiceMonth(now int64) calendar.Date {
	return p.Zone.Date(limit.CalendarLimitOf(p.At(now)).End-1) / 100
}

// LastCalendarEdit returns the wall-clock time (unix ns) at which the policy's calendar last changed, or 0. isUndo
// reports whether that edit restored a recently replaced calendar. Repeating an edit that was undone does not
// normally count as an undo.
func (p *Policy) LastCalendarEdit() (at int64, isUndo bool) {
	return p.calendarEdit.at, p.calendarEdit.flags&flagUndo != 0
}
