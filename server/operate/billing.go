package operate

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
)

// withOverride returns the limit of a key under s. f has the fields of its override, as in INSPECT or OVERRIDE GET.
func (s limitSpec) withOverride(f fields) limitSpec {
	if args := strings.Fields(f.text("override")); len(args) > 1 && !isBillingDayOnly(f) {
		limit, _, _ := strings.Cut(strings.Join(args[1:], " "), " DAY ")
		second, zone, _ := strings.Cut(limit, " TZ ")
		s.first, s.second, s.zone = args[0], second, cmp.Or(zone, s.zone)
	}
	return s.withBillingDay(f)
}

// withBillingDay is withOverride for the billing day alone, which is what stays when the override's rule ends.
func (s limitSpec) withBillingDay(f fields) limitSpec {
	if day := f.number("override_day"); day > 0 {
		s.day, s.zone, s.ownDay = day, cmp.Or(f.text("override_tz"), s.zone), true
	}
	return s
}

// isBillingDayOnly reports whether an override gives a billing day and nothing else.
func isBillingDayOnly(f fields) bool { return strings.HasPrefix(f.text("override"), "DAY ") }

// dayOption finds the option DAY in the words of a calendar window. The period day is followed by no number.
var dayOption = regexp.MustCompile(`(?i)(^| )day [0-9]`)

// deleteOverrideCommand returns the command that ends the override f of a key. A billing day outlasts a limit, an exemption or a
// block. Servers without billing days do not know KEEPDAY.
func deleteOverrideCommand(name, key string, f fields) []string {
	if f.number("override_day") == 0 || isBillingDayOnly(f) {
		return []string{"OVERRIDE", "DEL", name, key}
	}
	return []string{"OVERRIDE", "DEL", name, key, "KEEPDAY"}
}

// OnlyDay reports whether the rule gives a billing day and nothing else, which leaves all other exceptions as they are.
func (r Rule) OnlyDay() bool {
	args := strings.Fields(strings.Join(r.Words, " "))
	return len(args) > 0 && strings.EqualFold(args[0], "DAY")
}

// billingDay is the day on which the limit's months begin, or 0 if that is the 1st or it has no months.
func (s limitSpec) billingDay() int64 {
	if s.second != "month" || s.day < 2 {
		return 0
	}
	return s.day
}

// describePeriodStart says when a calendar window begins, as "on the 15th at midnight in Asia/Tokyo". It is empty for the default.
func (s limitSpec) describePeriodStart() string {
	var words []string
	if day := s.billingDay(); day > 28 {
		words = append(words, "on the "+ordinal(day)+" (or a shorter month's last day)")
	} else if day > 0 {
		words = append(words, "on the "+ordinal(day))
	}
	if s.zone != "" {
		words = append(words, "at midnight in "+s.zone)
	}
	return strings.Join(words, " ")
}

// ordinal writes a day of the month as 1st or 12th.
func ordinal(day int64) string {
	suffix := "th"
	if last := day % 10; last >= 1 && last <= 3 && day/10 != 1 {
		suffix = [...]string{"st", "nd", "rd"}[last-1]
	}
	return strconv.FormatInt(day, 10) + suffix
}
