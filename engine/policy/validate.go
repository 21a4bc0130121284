package policy

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Check validates a policy that was built in code or decoded from storage. It accepts only settings that the
// parsers can produce. In particular, all durations must be whole milliseconds.
func (p *Policy) Check() error {
	if p.Name != "" {
		if err := CheckName([]byte(strings.TrimPrefix(p.Name, "@"))); err != nil {
			return err
		}
	}
	if err := checkLimit(p.Kind, p.Limit); err != nil {
		return err
	}
	switch {
	case int(p.Unit) >= len(unitNames):
		return fmt.Errorf("unknown unit %d", p.Unit)
	case int(p.Fail) >= len(failModeNames):
		return fmt.Errorf("unknown failure mode %d", p.Fail)
	case p.Jitter > 100:
		return fmt.Errorf("jitter must be 0 to 100 percent, not %d", p.Jitter)
	case p.Scale < 1 || p.Scale > 100:
		return fmt.Errorf("scale must be 1 to 100 percent, not %d", p.Scale)
	case p.Overrides < 0:
		return fmt.Errorf("override generation %d is negative", p.Overrides)
	case p.lengths != prefixLengths{} && p.Overrides == 0, p.lengths[2]>>32 != 0:
		return errors.New("prefix lengths of network overrides are out of range, or are set without an override generation")
	case p.Migrated && !IsRule(p.Name):
		return errors.New("the Migrated flag is only valid for a rule")
	case p.Zone != nil && p.Kind != limit.KindCalendar:
		return fmt.Errorf("a time zone is not valid for %s", p.Algorithm())
	case p.Day != 0 && !isMonthly(p.Kind, p.Limit):
		return errors.New("a billing day is only valid for calendar-window with the period month")
	case p.Day == 1 || p.Day > calendar.MaxDay:
		return fmt.Errorf("a billing day must be 2 to 31, or 0 for the 1st, not %d", p.Day)
	case (p.days || p.zeros || p.grants) && p.Overrides == 0:
		return errors.New("policy is flagged as having grants or overrides, but has no override generation")
	case isZeroQuota(p.Kind, p.Limit) && (p.Name == "" || IsRule(p.Name)):
		return errors.New("a limit of 0 requires a named policy, not an inline limit or a rule")
	}
	return cmp.Or(p.checkHorizon(), p.checkHistory(), p.checkLifetime(), p.checkTiers(), p.Ban.check())
}

func checkLimit(kind limit.Kind, p limit.Params) error {
	if view.Period(p)%limit.MinPeriod != 0 {
		return fmt.Errorf("a period must be whole milliseconds, not %d ns", view.Period(p))
	}
	switch kind {
	case limit.KindBucket, limit.KindLeak:
		return limit.BucketLimitOf(p).Check()
	case limit.KindFixed, limit.KindSliding, limit.KindLog, limit.KindLeases:
		if view.Rate(p).Count != 0 {
			return fmt.Errorf("a rate is not valid for %s", (&Policy{Kind: kind}).Algorithm())
		}
		// A lease TTL has the same bounds as a window's period.
		return limit.WindowLimitOf(p).Check(kind)
	case limit.KindCalendar:
		if view.Rate(p).Count != 0 || view.Period(p) != calendarPeriodOf(view.Period(p)).nominal {
			return errors.New("calendar-window must have the period day, week, month, year or lifetime, and no rate")
		}
		if view.Units(p) == 0 {
			return nil
		}
		return limit.WindowLimitOf(p).Check(kind)
	}
	return fmt.Errorf("unknown algorithm kind %d", kind)
}

func (b Ban) check() error {
	if b == (Ban{}) {
		return nil
	}
	if b.After < 1 || b.After > limit.MaxUnits {
		return errors.New("the ban threshold must be 1 to 9007199254740991 denials")
	}
	for _, ns := range [...]int64{b.Within, b.For} {
		if ns < limit.MinPeriod || ns > limit.MaxPeriod || ns%limit.MinPeriod != 0 {
			return fmt.Errorf("the ban period and duration must be whole milliseconds from 1 ms to 2^61 ns, not %d ns", ns)
		}
	}
	return nil
}

// CheckName validates a policy name: 1 to MaxName characters of [A-Za-z0-9_.-]. "ID" and the algorithm names are
// reserved, ignoring case. (LIMITALL could not tell a policy named ID from its ID option.) It does not allocate for
// a valid name.
func CheckName(name []byte) *Error {
	if len(name) < 1 || len(name) > MaxName {
		return invalidArgError(-1, "policy name", name, wantName)
	}
	for _, c := range name {
		if !isNameByte(c) {
			return invalidArgError(-1, "policy name", name, wantName)
		}
	}
	if matchesKeyword(name, "id") || findAlgorithm(name) != nil {
		return invalidArgError(-1, "policy name", name, wantOtherName)
	}
	return nil
}

func isNameByte(c byte) bool {
	return c-'0' <= 9 || c|0x20-'a' < 26 || c == '_' || c == '.' || c == '-'
}
