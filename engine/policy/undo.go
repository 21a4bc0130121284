package policy

import "github.com/stint-dev/stint/engine/calendar"

// UndoLevel is the format level (see engine.FormatLevel) from which on a policy remembers the edits of its calendar, and
// a key remembers the end of an override with another calendar.
const UndoLevel = 15

// undoTime is how long after an edit the next edit can undo it, ns. It is more than any month.
const undoTime = 32 * dayNs

// calendarEdit is the last edit of a calendar quota's algorithm, period, billing day or time zone. The zero value is none.
type calendarEdit struct {
	at int64 // unix ns of the wall clock

	// flags has the calendarBit of each calendar that this series of edits has left, and flagUndo.
	flags int64
}

// flagUndo says that the edit has brought back a calendar that the series had left.
const flagUndo = 1

// calendarBit identifies the period and the billing day of p, or is 0 for another algorithm. The bits are stored.
func (p *Policy) calendarBit() int64 {
	switch {
	case !p.hasPeriods():
		return 0
	case p.BillingDay() != 0:
		return 1 << p.BillingDay()
	}
	return 1 << (calendar.MaxDay + 1 + int(periodOf(p.Limit.C).unit))
}

// calendarEditOf returns the calendarEdit of p when p replaces old, which may be nil. p has its recording already.
func (s *Set) calendarEditOf(p *Policy, old *Named) calendarEdit {
	if old == nil {
		return calendarEdit{}
	}
	last := old.calendarEdit
	unchanged := p.calendarBit() == old.calendarBit() && p.Zone == old.Zone
	if unchanged || max(s.writeLevel, old.Level()) < UndoLevel {
		return last
	}
	var flags int64
	if s.now-last.at <= undoTime {
		flags = last.flags &^ flagUndo
	}
	if flags&p.calendarBit() != 0 {
		flags |= flagUndo
	}
	// Histories are stamped with these times, so edits within one instant must differ.
	at := max(s.now, last.at+1, p.recording.epoch+1)
	return calendarEdit{at: at, flags: flags | old.calendarBit()}
}

// LastCalendarEdit returns when the policy last got another calendar, unix ns of the wall clock, or 0. isUndo says that this
// edit has brought back a calendar that recent edits had replaced.
func (p *Policy) LastCalendarEdit() (at int64, isUndo bool) {
	return p.calendarEdit.at, p.calendarEdit.flags&flagUndo != 0
}
