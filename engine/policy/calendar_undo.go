package policy

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// UndoLevel is the format level (see engine.FormatLevel) from which on a policy remembers the edits of its calendar, and
// a key remembers the end of an override with another calendar.
const UndoLevel = 15

// undoWindow is how long after an edit the next edit can undo it, ns. It is more than any month.
const undoWindow = 32 * dayNs

// calendarEdit is the last edit of a calendar quota's algorithm, period, billing day or time zone. The zero value is none.
type calendarEdit struct {
	at int64 // unix ns of the wall clock

	// flags has the calendarBit of each calendar that this series of edits can return to, and flagUndo.
	flags int64
}

// flagUndo says that the edit has brought back such a calendar.
const flagUndo = 1

// calendarBit identifies the period and the billing day of p, or is 0 for another algorithm. The bits are stored.
func (p *Policy) calendarBit() int64 {
	switch {
	case !p.hasCalendarPeriods():
		return 0
	case p.BillingDay() != 0:
		return 1 << p.BillingDay()
	}
	return 1 << (calendar.MaxDay + 1 + int(calendarPeriodOf(view.Period(p.Limit)).unit))
}

// nextCalendarEdit returns the calendarEdit of p when p replaces old, which may be nil. p has its recording already.
func (s *Set) nextCalendarEdit(p *Policy, old *Named) calendarEdit {
	if old == nil {
		return calendarEdit{}
	}
	last := old.calendarEdit
	unchanged := p.calendarBit() == old.calendarBit() && p.Zone == old.Zone
	if unchanged || max(s.writeLevel, old.Level()) < UndoLevel {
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
	// Repeating an undone mistake is no undo. But an undo that moves idle keys to a later invoice must be reversible.
	if !isUndo || (old.hasCalendarPeriods() && old.invoiceMonth(s.now) < p.invoiceMonth(s.now)) {
		flags |= old.calendarBit()
	}
	// Histories are stamped with these times, so edits within one instant must differ.
	at := max(s.now, last.at+1, p.coverage.epoch+1)
	return calendarEdit{at: at, flags: flags}
}

// invoiceMonth returns the month in which the period of now ends, as the number 202611. now is unix ns of the wall clock.
func (p *Policy) invoiceMonth(now int64) calendar.Date {
	return p.Zone.Date(limit.CalendarLimitOf(p.At(now)).End-1) / 100
}

// LastCalendarEdit returns when the policy last got another calendar, unix ns of the wall clock, or 0. isUndo says that this
// edit has brought back a calendar that recent edits had replaced, and is no repeat of a mistake.
func (p *Policy) LastCalendarEdit() (at int64, isUndo bool) {
	return p.calendarEdit.at, p.calendarEdit.flags&flagUndo != 0
}
