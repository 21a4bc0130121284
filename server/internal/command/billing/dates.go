package billing

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Dates is a date range of one year, month or day. A query matches quota periods against it by either their first
// or their last day, so each period appears in exactly one month's export.
type Dates struct {
	text        string
	first, last calendar.Date
	end         int64 // end of the last day in UTC, in Unix ns
}

// ParseDates reads 2026, 2026-11 or 2026-11-15.
func ParseDates(text []byte) (d Dates, ok bool) {
	var years, months, days int
	switch len(text) {
	case len("2026"):
		years = 1
	case len("2026-11"):
		months = 1
	case len("2026-11-15"):
		days = 1
	default:
		return d, false
	}
	start, err := time.Parse(time.DateOnly[:len(text)], string(text))
	if err != nil || start.Unix() < 0 || start.After(time.Unix(0, limit.MaxTime)) {
		return d, false
	}
	var utc *calendar.Zone
	end := start.AddDate(years, months, days).UnixNano()
	return Dates{string(text), utc.Date(start.UnixNano()), utc.Date(end - 1), end}, true
}

func (d Dates) contains(date calendar.Date) bool { return d.first <= date && date <= d.last }

// periodStart returns the start of p's period that contains t. Both times are in Unix ns.
func periodStart(p *policy.Policy, t int64) int64 {
	return limit.CalendarLimitOf(p.At(max(t, 0))).Start
}

// periodEnd is like periodStart, for the end of the period.
func periodEnd(p *policy.Policy, t int64) int64 {
	return limit.CalendarLimitOf(p.At(min(t, limit.MaxTime))).End
}

// hasPerKeyBillingDays reports whether keys under p may have their own billing days, so that a monthly period may
// begin on any day.
func hasPerKeyBillingDays(p *engine.Policy) bool { return p.HasDays() && p.BillingDay() != 0 }

// checkPeriodStarted returns an error if no period of p has begun within d yet. It returns nil if per-key billing
// days or an edit of p's calendar may have started one.
func (d Dates) checkPeriodStarted(p *engine.Policy, now int64) error {
	if (hasPerKeyBillingDays(p) && d.first <= p.Zone.Date(now)) || d.first <= p.CalendarEdited() {
		return nil
	}
	var date calendar.Date
	for _, before := range [...]time.Duration{0, 18 * time.Hour} { // in any time zone, one of these two instants falls on the last day
		date = p.Zone.Date(periodStart(&p.Policy, min(d.end-1-int64(before), now)))
		if d.contains(date) {
			return nil
		}
	}
	return fmt.Errorf("ERR no period of policy '%s' has begun in %s: the previous period began on %v", p.Name, d.text, date)
}

// checkHistoryCoversStartDates returns an error if a period that began on one of the dates may be missing from a history.
func (d Dates) checkHistoryCoversStartDates(p *engine.Policy, now int64) error {
	switch gap, _, aged := p.HistoryGap(now); {
	case d.first > gap:
		return nil
	case p.History == 0:
		return d.noHistoryError(p)
	case aged:
		return fmt.Errorf("NOHISTORY policy '%s' no longer keeps all of %s: HISTORY %d covers the periods that began after %v", p.Name, d.text, p.History, gap)
	default:
		return fmt.Errorf("NOHISTORY policy '%s' has not kept all of %s: its history is complete only for periods that began after %v", p.Name, d.text, gap)
	}
}

// checkHistoryCoversEndDates returns an error if a period that ended on one of the dates may be missing from a history.
func (d Dates) checkHistoryCoversEndDates(p *engine.Policy, now int64) error {
	switch _, last, _ := p.HistoryGap(now); {
	case p.History == 0:
		return d.noHistoryError(p)
	case d.first <= last:
		return fmt.Errorf("NOHISTORY policy '%s' has not kept all of %s: its history is complete only for periods that ended after %v", p.Name, d.text, last)
	}
	return nil
}

func (d Dates) noHistoryError(p *engine.Policy) error {
	return fmt.Errorf("NOHISTORY policy '%s' has not kept %s: without the option HISTORY, usage is discarded when its period ends", p.Name, d.text)
}
