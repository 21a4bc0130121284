package policy

import (
	"bytes"
	"fmt"
	"regexp"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Patterns of invalid input that get a specific hint, because the generic error would not explain the problem.
var (
	calendarUnit = regexp.MustCompile(`(?i)(^|[0-9/ ])(mo|mon|months?|monthly|y|yrs?|years?|yearly)$`)
	endless      = regexp.MustCompile(`(?i)(^|[/ ])(forever|never|lifetime|permanent(ly)?|indefinite(ly)?|infinit[ey]|\.?inf|unlimited|none|once|total)$`)
	capitalM     = regexp.MustCompile(`(^|[0-9/ ])M$`)
	separator    = regexp.MustCompile(`[0-9][,_' ][0-9]|(^|[^0-9])[1-9][0-9]{0,2}\.[0-9]{3}($|[^0-9])`)
)

// Hints for a period such as "forever": one each for a quota, an override and any other duration.
const (
	endlessQuota    = "; a quota that never renews is a policy like calendar-window 100 lifetime"
	endlessOverride = "; an override without FOR lasts until it is deleted"
	endlessTime     = "; the duration must be finite: use a long one, like 3650d"
)

// WantRate returns the text that follows "want" in the error for a rate that limit.ParseRate has rejected. The text
// describes valid rates, and adds a hint if arg shows a common mistake.
func WantRate(arg []byte) string {
	return wantRate + notationHint(arg) + infinitePeriodHint(arg, endlessQuota)
}

// WantPeriod is like WantRate for an argument that limit.ParsePeriod has rejected.
func WantPeriod(arg []byte) string { return describeValidPeriods(arg, endlessTime) }

func describeValidPeriods(arg []byte, ifEndless string) string {
	return wantPeriod + notationHint(arg) + infinitePeriodHint(arg, ifEndless)
}

// Warning returns a message if the policy is valid but may allow less than its configured limit, and otherwise "".
func (p *Policy) Warning() string {
	if p.Kind != limit.KindLeases || view.Units(p.Limit) <= limit.MaxLeases {
		return ""
	}
	return fmt.Sprintf("a key holds at most %d leases, so requests of cost 1 are denied before the limit of %d: lower it, or spread the leases over several keys", limit.MaxLeases, view.Units(p.Limit))
}

func notationHint(arg []byte) string {
	if len(arg) > maxShown {
		return ""
	}
	switch text := string(arg); { // a copy, so that callers' arguments do not escape to the heap
	case calendarUnit.MatchString(text):
		return "; months and years vary in length: write days (30d), or for a quota use calendar-window, like calendar-window 100 month"
	case capitalM.MatchString(text):
		return "; M is ambiguous: write m for minutes, or use calendar-window for months"
	case separator.MatchString(text):
		return "; a separator can mean thousands or decimals: write numbers like 1500 or 1.5"
	}
	return ""
}

// infinitePeriodHint returns advice if arg names an endless period, such as "forever", and otherwise "".
func infinitePeriodHint(arg []byte, advice string) string {
	if len(arg) > maxShown {
		return ""
	}
	text := string(arg) // a copy, so that arg does not escape to the heap
	if endless.MatchString(text) {
		return advice
	}
	return ""
}

// commaHint returns a suffix for "want a whole number" errors if arg contains a comma, since 100,000 looks like a
// whole number.
func commaHint(arg []byte) string {
	if bytes.IndexByte(arg, ',') > 0 {
		return ", without commas"
	}
	return ""
}
