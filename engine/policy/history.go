package policy

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// IsBilled reports whether the policy's usage may be used for billing: it is a calendar quota with a history or
// grants, or a lifetime quota.
func (p *Policy) IsBilled() bool {
	return p.Kind == limit.KindCalendar && (p.History > 0 || p.grants || p.IsLifetime())
}

// maxHistory is the maximum value of Policy.History.
const maxHistory = 1000

func parseHistory(p *Policy, args [][]byte) *Error {
	if p.Kind != limit.KindCalendar {
		return &Error{Text: "HISTORY is for calendar-window only: " + p.Algorithm() + " has no periods to bill", Index: -1}
	}
	n, ok := limit.ParseUnits(args[0])
	if !ok || n > maxHistory {
		return invalidArgError(0, "history", args[0], "a number of past periods from 0 to "+strconv.Itoa(maxHistory))
	}
	if n > 0 && p.IsLifetime() {
		return &Error{Text: errLifetimeHistory, Index: -1}
	}
	p.History = uint16(n)
	return nil
}

// historyCoverage records which periods a policy's usage history covers, to distinguish a period with no usage from
// a period that was not recorded. It stores dates rather than instants, so that a calendar edit does not change
// their meaning.
type historyCoverage struct {
	epoch  int64         // see HistoryEpoch
	gap    historyGap    // periods that were missing as of the last edit
	edited calendar.Date // see CalendarEdited
	former formerHistory
}

// dateFields returns pointers to the dates, in encoding order.
func (r *historyCoverage) dateFields() [3]*calendar.Date {
	return [...]*calendar.Date{&r.gap.began, &r.gap.ended, &r.edited}
}

// historyGap identifies the periods whose usage is missing or incomplete. Its fields are cutoff dates: a period is
// in the gap g if it starts on or before g.began, or ends on or before g.ended.
type historyGap struct{ began, ended calendar.Date }

func (g historyGap) union(h historyGap) historyGap {
	return historyGap{max(g.began, h.began), max(g.ended, h.ended)}
}

// historyGapUntil returns a gap that covers all periods that had ended by t (wall clock, unix ns).
func (p *Policy) historyGapUntil(t int64) historyGap {
	start := limit.CalendarLimitOf(p.At(t)).Start
	if start <= 0 {
		return historyGap{}
	}
	return historyGap{p.Zone.Date(limit.CalendarLimitOf(p.At(start - 1)).Start), p.Zone.Date(start - 1)}
}

// historyGapForAllBillingDays returns the union of historyGapUntil(t) over every billing day that p's keys may
// have.
func (p *Policy) historyGapForAllBillingDays(t int64) historyGap {
	g := p.historyGapUntil(t)
	if !p.HasDays() || p.BillingDay() == 0 {
		return g
	}
	by := *p
	for by.Day = 1; by.Day <= calendar.MaxDay; by.Day++ {
		g = g.union(by.historyGapUntil(t))
	}
	// Also cover a month that ended just before t: a key with its own time zone can end its month at any hour.
	return g.union(historyGap{ended: p.Zone.Date(t - 1)})
}

// backfillTime is how long the server is given to bring the histories of idle keys up to date after an edit, ns. If
// a period ends within this time after HISTORY was set, it does not count as recorded.
const backfillTime = 60e9

// SetNow sets the wall-clock time (unix ns) for subsequent edits.
func (s *Set) SetNow(now int64) { s.now = now }

// nextHistoryCoverage returns the coverage to store when p replaces old, which may be nil.
func (s *Set) nextHistoryCoverage(p *Policy, old *Named) historyCoverage {
	switch epoch := max(s.now, s.maxGeneration+1); {
	case !s.mirror && old != nil && (old.History > 0 || !old.coverage.former.isObsolete(s.now)):
		return s.continueHistoryCoverage(p, &old.Policy)
	case p.History == 0:
		return historyCoverage{}
	case old == nil:
		return historyCoverage{epoch: epoch, gap: p.historyGapUntil(s.now)}
	case old.Kind != p.Kind: // the old algorithm's counters do not give the usage of the current period
		return historyCoverage{epoch: epoch, gap: p.historyGapForAllBillingDays(min(limit.CalendarLimitOf(p.At(s.now)).End, limit.MaxTime))}
	case old.History == 0: // the existing counters cover the current period of the old calendar
		since := min(s.now+backfillTime, limit.MaxTime)
		return historyCoverage{epoch: epoch, gap: p.historyGapForAllBillingDays(since).union(old.historyGapForAllBillingDays(since))}
	}
	r := old.coverageAfterCalendarEdit(p, s.now)
	r.former = formerHistory{}
	if old.Retention() != p.Retention() { // a longer history does not restore periods that were already dropped
		r.gap = r.gap.union(old.historyGapUntil(old.HistoryStart(s.now)))
	}
	return r
}

// coverageAfterCalendarEdit returns p.coverage, with the edit date set to today if next has a different period,
// billing day or time zone.
func (p *Policy) coverageAfterCalendarEdit(next *Policy, now int64) historyCoverage {
	r := p.coverage
	edited := view.Period(p.Limit) != view.Period(next.Limit) || p.Day != next.Day || p.Zone != next.Zone
	if edited && p.hasCalendarPeriods() {
		r.edited = p.Today(now)
	}
	return r
}

// HistoryEpoch returns a number that increases whenever the policy starts recording usage. A key's usage history
// with a lower epoch may have missed requests.
func (p *Policy) HistoryEpoch() int64 { return p.coverage.epoch }

// HistoryGap returns two cutoff dates for the periods that may be missing or incomplete at now (wall clock, unix
// ns). A period is affected if it starts on or before the first date, or ends on or before the second. The result
// aged is true if the newest affected periods were recorded, but are now older than History retains.
func (p *Policy) HistoryGap(now int64) (began, ended calendar.Date, aged bool) {
	unrecorded, dropped := p.coverage.gap, p.historyGapUntil(p.HistoryStart(now))
	if p.History == 0 {
		unrecorded = p.historyGapForAllBillingDays(now)
	}
	all := unrecorded.union(dropped)
	return all.began, all.ended, dropped.began > unrecorded.began
}

// CalendarEdited returns the date of the last edit of the period, billing day or time zone, or 0. The date is
// tracked for policies with a History.
func (p *Policy) CalendarEdited() calendar.Date { return p.coverage.edited }

// Today returns the date at now (wall clock, unix ns) in the policy's time zone, but no earlier than
// CalendarEdited. So changing the zone of a policy with a History cannot move the date back to a day that may
// already be invoiced.
func (p *Policy) Today(now int64) calendar.Date { return max(p.Zone.Date(now), p.coverage.edited) }

// HistoryStart returns the start of the oldest period that the policy retains at now. Without History, that is the
// current period. Both times are wall-clock unix ns.
func (p *Policy) HistoryStart(now int64) int64 {
	w := limit.CalendarLimitOf(p.At(now))
	mean := calendarPeriodOf(view.Period(p.Limit)).mean
	middle := w.Start + (w.End-w.Start)/2
	if int64(p.History) > middle/mean {
		return 0
	}
	return limit.CalendarLimitOf(p.At(middle - int64(p.History)*mean)).Start
}

func (p *Policy) checkHistory() error {
	switch {
	case p.History > 0 && p.Kind != limit.KindCalendar:
		return errors.New("HISTORY is only valid for calendar-window")
	case p.coverage.epoch > limit.MaxBan:
		return fmt.Errorf("usage history start time %d is out of range", p.coverage.epoch)
	case p.coverage.former.graceEnd > limit.MaxBan, p.coverage.former.retention > limit.MaxBan:
		return errors.New("grace period or retention of the former usage history is out of range")
	case p.calendarEdit.at >= limit.MaxBan:
		return fmt.Errorf("last calendar edit time %d is out of range", p.calendarEdit.at)
	case p.History > maxHistory:
		return fmt.Errorf("HISTORY must be at most %d periods, not %d", maxHistory, p.History)
	}
	return nil
}

// Retention returns how long a period's usage is stored after the period ends, in ns, or 0 if History is 0. It
// includes a margin of one period and two days, because exports follow the policy's calendar, and a key's own
// billing day and time zone may be ahead of that calendar.
func (p *Policy) Retention() int64 {
	if p.History == 0 {
		return 0
	}
	usual := view.Period(p.Limit)
	longest := usual + usual/30 // a month of 31 days, or a leap year
	return min(int64(p.History)+1, limit.MaxPeriod/longest)*longest + 2*dayNs
}
