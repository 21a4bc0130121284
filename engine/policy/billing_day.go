package policy

import (
	"cmp"
	"encoding/binary"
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

// monthly reports whether a limit is a calendar window of a month.
func monthly(kind limit.Kind, l limit.Params) bool {
	return kind == limit.KindCalendar && periodOf(view.Period(l)).unit == calendar.Month
}

// BillingDay is the day on which the policy's months begin, 1 to 31, or 0 if it does not count by calendar months.
func (p *Policy) BillingDay() int {
	if !monthly(p.Kind, p.Limit) {
		return 0
	}
	return max(1, int(p.Day))
}

// parseDay reads the argument of DAY for a policy. The 1st is the default, which older releases can read.
func parseDay(p *Policy, args [][]byte) (err *Error) {
	p.Day, err = dayFor(p.Kind, p.Limit, 0, args[0])
	if p.Day == 1 {
		p.Day = 0
	}
	return err
}

// dayFor reads the billing day of a limit. index is the place of the argument, for the error.
func dayFor(kind limit.Kind, l limit.Params, index int, arg []byte) (uint8, *Error) {
	if !monthly(kind, l) {
		is := (&Policy{Kind: kind}).Algorithm()
		if kind == limit.KindCalendar {
			is = "the period " + Pace(kind, l)
		}
		return 0, &Error{Text: "DAY is for calendar-window with the period month only: " + is + " has no billing day", Index: index - 1}
	}
	day, ok := limit.ParseUnits(arg)
	if !ok || day < 1 || day > calendar.MaxDay {
		return 0, invalid(index, "billing day", arg, wantDay)
	}
	return uint8(day), nil
}

// MarkDays records that a policy, which Mark has marked, may have overrides with a billing day. That raises its
// Level, so older programs refuse the data instead of ignoring those overrides. It reports whether that is new.
func (s *Set) MarkDays(name string) bool {
	old := s.byName[name]
	if old.mark() == 0 || old.days {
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

// overrideFormat2 takes the place of overrideFormat in overrides with a billing day. Their keys never expire, so the
// record has the end of the rule:
//
//	format, rule, mark, day, Until (uvarints), with a limit A, B, C (uvarints), the length of the
//	zone's name and that, or 0 for the policy's, note to the end
const overrideFormat2 = 2

func (o *Override) appendWithDay(dst []byte, mark int64) []byte {
	dst = append(dst, overrideFormat2, byte(o.Rule))
	for _, x := range [...]int64{mark, int64(o.Day), o.Until} {
		dst = binary.AppendUvarint(dst, uint64(x))
	}
	if o.Rule == OtherLimit {
		dst = appendLimit(dst, o.Limit)
	}
	if o.Zone == nil {
		dst = append(dst, 0)
	} else {
		dst = appendZone(dst, o.Zone)
	}
	return append(dst, o.Note...)
}

// decodeWithDay reads what follows the mark. Under another algorithm the day has no effect, but an exemption or a block has.
func (o *Override) decodeWithDay(b []byte, p *Policy) (note []byte, ok bool) {
	day, b := number(b)
	if day < 1 || day > calendar.MaxDay {
		return nil, false
	}
	o.Day = uint8(day)
	o.Until, b = number(b)
	switch o.Rule {
	case Open, Block, SameLimit:
	case OtherLimit:
		b = decodeLimit(b, &o.Limit)
		if checkLimit(limit.KindCalendar, o.Limit) != nil {
			return nil, false
		}
		if p.Kind != limit.KindCalendar || !o.Suits(p) {
			o.Rule, o.Limit = SameLimit, limit.Params{}
		}
	default:
		return nil, false
	}
	if len(b) > 0 && b[0] == 0 {
		return b[1:], true
	}
	o.Zone, b = storedZone(b)
	return b, b != nil
}

// ShiftOverride returns what Override.Append has written, with the end that it holds moved by at. Only the record of
// an override with a billing day holds one.
func ShiftOverride(record []byte, at func(int64) int64) []byte {
	if len(record) < 2 || record[0] != overrideFormat2 {
		return record
	}
	_, b := number(record[2:]) // the mark
	_, b = number(b)           // the day
	until, rest := number(b)
	if rest == nil {
		return record
	}
	head := record[: len(record)-len(b) : len(record)-len(b)]
	return append(binary.AppendUvarint(head, uint64(at(until))), rest...)
}
