package policy

import (
	"cmp"
	"strconv"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A billing day is the day of the month on which a monthly calendar window begins. It can be set for a policy, or
// for one key in an override. A key's billing day is a lasting property of the customer, so it remains after the
// limit, exemption or block in the same record has expired.

// BillingLevel is the format level (see engine.FormatLevel) that introduced billing days for policies and
// overrides.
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

// parseDayOption parses a policy's DAY option. The 1st is the default and is stored as 0, so that older releases
// can read the policy.
func parseDayOption(p *Policy, args [][]byte) (err *Error) {
	p.Day, err = parseBillingDay(p.Kind, p.Limit, 0, args[0])
	if p.Day == 1 {
		p.Day = 0
	}
	return err
}

// parseBillingDay parses arg as a billing day for the given limit. index is the argument's position, for the error.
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

// MarkDays records that the named policy may have overrides with a billing day, and reports whether the policy
// changed. Call Mark first. The flag raises the policy's format level, so older releases reject the data instead of
// ignoring those overrides.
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

// HasDays reports whether the policy may have overrides with a billing day. See Set.MarkDays.
func (p *Policy) HasDays() bool { return p.days }

// After merges the new override o with the key's current override old, which is zero if the key has none. The
// billing day and the Rule are set independently. If o sets only a day, the old Rule and its expiry are kept, as is
// the old note unless o has one. If o sets only a Rule, the old day and its time zone are kept.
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

// CheckZone returns an error if o.After(old) would discard the time zone of the key's own limit. A key has only one
// time zone, and the billing day's zone takes precedence.
func (o *Override) CheckZone(old Override, p *Policy) *Error {
	zone := cmp.Or(o.After(old).Zone, p.Zone).String()
	switch {
	case o.Day == 0 && o.Zone != nil && o.Zone.String() != zone:
		return &Error{Text: "TZ " + o.Zone.String() + " differs from " + zone + ", the time zone of the key's billing day: leave TZ out, or add DAY " +
			strconv.Itoa(int(old.Day)) + " to change the billing day's time zone permanently"}
	case o.Rule == SameLimit && o.Zone == nil && old.Day == 0 && old.Zone != nil && old.Zone.String() != zone:
		return &Error{Text: "the key's limit has the time zone " + old.Zone.String() + ", but its policy has " + zone +
			": add TZ to choose one zone for both the billing day and the limit"}
	}
	return nil
}
