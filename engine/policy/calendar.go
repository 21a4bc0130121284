package policy

import (
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// calendarPeriod describes a period that a calendar window can have, such as a month.
type calendarPeriod struct {
	word    string
	unit    calendar.Unit
	nominal int64 // nominal length in ns, which identifies the period in Policy.Limit
	mean    int64 // average length in ns
}

var calendarPeriods = [...]calendarPeriod{
	{"day", calendar.Day, 24 * 3600e9, 24 * 3600e9},
	{"week", calendar.Week, 7 * 24 * 3600e9, 7 * 24 * 3600e9},
	{"month", calendar.Month, 30 * 24 * 3600e9, 365.2425 / 12 * 24 * 3600e9},
	{"year", calendar.Year, 365 * 24 * 3600e9, 365.2425 * 24 * 3600e9},
	{word: "lifetime", nominal: lifetimeLength, mean: lifetimeLength},
}

// calendarPeriodOf returns the period of a calendar window that is length ns long. The match is approximate,
// because a day has 23 to 25 hours and a month 28 to 31 days.
func calendarPeriodOf(length int64) *calendarPeriod {
	i := 0
	for i < len(calendarPeriods)-1 && length > calendarPeriods[i].nominal/4*5 {
		i++
	}
	return &calendarPeriods[i]
}

// At returns the limit at now (unix ns). For a calendar window, the result includes the start and end of the
// current period.
func (p *Policy) At(now int64) limit.Params {
	if p.Kind != limit.KindCalendar {
		return p.Limit
	}
	if view.Period(p.Limit) == lifetimeLength {
		return limit.CalendarLimit{Limit: view.Units(p.Limit), Start: p.lifetimeStart * 1e9, End: limit.LifetimeEnd}.Params()
	}
	var s calendar.Span
	if unit := calendarPeriodOf(view.Period(p.Limit)).unit; unit == calendar.Month && p.Day > 1 {
		s = p.Zone.MonthFrom(int(p.Day), now)
	} else {
		s = p.Zone.At(unit, now)
	}
	return limit.CalendarLimit{Limit: view.Units(p.Limit), Start: s.Start, End: s.End}.Params()
}

// parseZone reads the argument of TZ.
func parseZone(p *Policy, args [][]byte) (err *Error) {
	if p.Kind != limit.KindCalendar {
		return &Error{Text: "TZ is for calendar-window only: " + p.Algorithm() + " does not use a time zone", Index: -1}
	}
	if p.IsLifetime() {
		return &Error{Text: "a lifetime quota never renews, so it has no time zone: leave out TZ", Index: -1}
	}
	p.Zone, err = findZone(0, args[0])
	if p.Zone.String() == "UTC" {
		p.Zone = nil
	}
	return err
}

// findZone looks up a time zone by name. index is the argument's position, for the error.
func findZone(index int, name []byte) (*calendar.Zone, *Error) {
	if z := calendar.Find(name); z != nil {
		return z, nil
	}
	want := wantZone
	if like := calendar.Suggest(name); like != "" {
		want = like
	}
	return nil, invalidArgError(index, "time zone", name, want)
}

// appendZone appends the length of the zone's name, and the name.
func appendZone(dst []byte, z *calendar.Zone) []byte {
	return append(append(dst, byte(len(z.String()))), z.String()...)
}

// decodeZone is the inverse of appendZone, and also returns the remaining bytes. Both results are nil if b is
// corrupt.
func decodeZone(b []byte) (z *calendar.Zone, rest []byte) {
	if len(b) == 0 || b[0] == 0 || b[0] > calendar.MaxName || len(b) <= int(b[0]) {
		return nil, nil
	}
	n := 1 + int(b[0])
	return calendar.Stored(b[1:n]), b[n:]
}
