package operate

import (
	"fmt"
	"strings"

	"github.com/stint-dev/stint/server/internal/format"
)

// formatOccurrences returns "once", "twice" or "n times".
func formatOccurrences(n int64) string {
	switch n {
	case 1:
		return "once"
	case 2:
		return "twice"
	}
	return format.Number(n) + " times"
}

var timeUnits = []struct {
	ms                 int64
	short, one, plural string
}{
	{7 * 86_400_000, "weeks", "a week", "weeks"},
	{86_400_000, "days", "a day", "days"},
	{3_600_000, "h", "an hour", "hours"},
	{60_000, "min", "a minute", "minutes"},
	{1000, "s", "a second", "seconds"},
	{1, "ms", "a millisecond", "milliseconds"},
}

// Span formats a duration in at most two units, as in "7 min 10 s".
func Span(ms int64) string {
	if ms >= 10_000 {
		ms = (ms + 500) / 1000 * 1000
	}
	for i, u := range timeUnits[1:] {
		if ms < u.ms || u.ms == 1 {
			continue
		}
		n, name := ms/u.ms, u.short
		if n == 1 && name == "days" {
			name = "day"
		}
		text := fmt.Sprintf("%s %s", format.Number(n), name)
		if next := timeUnits[i+2]; next.ms >= 1000 && n < 20 && ms%u.ms/next.ms > 0 {
			text += fmt.Sprintf(" %d %s", ms%u.ms/next.ms, next.short)
		}
		return text
	}
	return fmt.Sprintf("%d ms", max(ms, 0))
}

// formatPeriod formats a configured period exactly, as in "a minute", "10 minutes" or "90 seconds".
func formatPeriod(ms int64) string {
	for _, u := range timeUnits {
		if ms >= u.ms && ms%u.ms == 0 {
			if ms == u.ms {
				return u.one
			}
			return format.Number(ms/u.ms) + " " + u.plural
		}
	}
	return Span(ms)
}

// formatRatePeriod formats the period of a rate, as in "a minute" or "in 250 milliseconds".
func formatRatePeriod(ms int64) string {
	if text := formatPeriod(ms); strings.HasPrefix(text, "a") {
		return text
	}
	return "in " + formatPeriod(ms)
}

// formatInterval formats a duration to follow the word "every", as in "minute" or "600 ms".
func formatInterval(ms int64) string {
	if text, one := strings.CutPrefix(strings.Replace(formatPeriod(ms), "an ", "a ", 1), "a "); one {
		return text
	}
	return Span(ms)
}
