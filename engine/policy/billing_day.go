package policy

import (
	"cmp"
	"math"
	"strconv"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A billing day is the day of the month on which a monthly calendar window begins. A policy can have one, and so
// can a key, in its override. A key's day is a fact about the customer and not a measure against them, so it
// outlasts the limit, exemption or block that shares its record.

// BillingLevel is the format level (see engine.FormatLevel) from which on policies and overrides have billing days.
const BillingLevel = 6

// isMonthly reports whether a limit is a calendar window of a month.
func isMonthly(kind limit.Kind, l limit.Params) bool {
	return kind == limit.KindCalendar && calendarPeriodOf(view.Period(l)).unit == calendar.Month
}

// BillingDay is the day on which the policy's months begin, 1 to 31, or 0 if it does not count by calendar months.
func (p *Policy) BillingDay() int {
	if !isMonthly(p.Kind, p.Limit) {
		return 0
	}
	return max(1, int(p.Day))
}

// parseDayOption reads the argument of DAY for a policy. The 1st is the default, which older releases can read.
func parseDayOption(p *Policy, args [][]byte) (err *Error) {
	p.Day, err = parseBillingDay(p.Kind, p.Limit, 0, args[0])
	if p.Day == 1 {
		p.Day = 0
	}
	return err
}

// parseBillingDay reads the billing day of a limit. index is the place of the argument, for the error.
func parseBillingDay(kind limit.Kind, l limit.Params, index int, arg []byte) (uint8, *Error) {
	if !isMonthly(kind, l) {
		subject := (&Policy{Kind: kind}).Algorithm()
		if kind == limit.KindCalendar {
			subject = "the period " + Pace(kind, l)
		}
		return 0, &Error{Text: "DAY is for calendar-window with the period month only: " + subject + " has no billing day", Index: index - 1}
	}
	day, ok := limit.ParseUnits(arg)
	if !ok || day < 1 || day > calendar.MaxDay {
		return 0, invalidArgError(index, "billing day", arg, wantDay)
	}
	return uint8(day), nil
}

// MarkDays records that a policy, which Mark has marked, may have overrides with a billing day. That raises its
// Level, so older programs refuse the data instead of ignoring those overrides. It reports whether that is new.
func (s *Set) MarkDays(name string) bool {
	old := s.byName[name]
	if old.generation() == 0 || old.days {
		return false
	}
	p := old.Policy
	p.days = true
	s.put(p)
	return true
}

// HasDays reports whether MarkDays has nothing to add.
func (p *Policy) HasDays() bool { return p.days }

// OnlyDay is what is left of an override with a billing day when its rule has ended.
func (o *Override) OnlyDay() Override {
	return Override{Rule: SameLimit, Day: o.Day, Zone: o.Zone, Until: math.MaxInt64}
}

// After returns what a key has when o is set and it had old, or the zero Override. A billing day and a rule are set
// apart from each other: a day alone keeps the rule with its end and, unless o has one, its note; a rule alone keeps
// the day with its zone.
func (o *Override) After(old Override) Override {
	next := *o
	switch {
	case o.Rule == SameLimit && old.Rule != 0:
		next.Rule, next.Limit, next.Until, next.Note = old.Rule, old.Limit, old.Until, cmp.Or(o.Note, old.Note)
	case o.Day == 0 && old.Day != 0:
		next.Day, next.Zone = old.Day, old.Zone
	}
	return next
}

// CheckZone returns an error if After would take its time zone from a limit for a key of p. A key has one zone, and
// that of a billing day comes first.
func (o *Override) CheckZone(old Override, p *Policy) *Error {
	zone := cmp.Or(o.After(old).Zone, p.Zone).String()
	switch {
	case o.Day == 0 && o.Zone != nil && o.Zone.String() != zone:
		return &Error{Text: "TZ " + o.Zone.String() + " differs from " + zone + ", the time zone of the key's billing day: leave TZ out, or add DAY " +
			strconv.Itoa(int(old.Day)) + " to move the day there for good"}
	case o.Rule == SameLimit && o.Zone == nil && old.Day == 0 && old.Zone != nil && old.Zone.String() != zone:
		return &Error{Text: "the key's limit has the time zone " + old.Zone.String() + " and its policy " + zone +
			": add TZ to say which holds for the billing day and that limit"}
	}
	return nil
}
