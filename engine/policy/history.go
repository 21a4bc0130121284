package policy

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// IsBilled reports whether money may depend on the policy's usage: it has a history or grants, or is a lifetime quota.
func (p *Policy) IsBilled() bool {
	return p.Kind == limit.KindCalendar && (p.History > 0 || p.grants || p.IsLifetime())
}

// maxHistory is the highest History.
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

// historyCoverage says which periods a policy's History covers, so that one without usage can be told from one that nobody
// has recorded. It has dates and not instants, because an edit of the calendar must not change what they mean.
type historyCoverage struct {
	epoch  int64         // see HistoryEpoch
	gap    historyGap    // up to the last edit
	edited calendar.Date // see CalendarEdited
	former formerHistory
}

// dateFields are in the order in which they are stored.
func (r *historyCoverage) dateFields() [3]*calendar.Date {
	return [...]*calendar.Date{&r.gap.began, &r.gap.ended, &r.edited}
}

// historyGap stands for periods that are lost or incomplete: those that began by one day, and those that ended by another.
type historyGap struct{ began, ended calendar.Date }

func (g historyGap) union(h historyGap) historyGap {
	return historyGap{max(g.began, h.began), max(g.ended, h.ended)}
}

// historyGapUntil returns the gap of the periods that had ended by t, unix ns of the wall clock.
func (p *Policy) historyGapUntil(t int64) historyGap {
	start := limit.CalendarLimitOf(p.At(t)).Start
	if start <= 0 {
		return historyGap{}
	}
	return historyGap{p.Zone.Date(limit.CalendarLimitOf(p.At(start - 1)).Start), p.Zone.Date(start - 1)}
}

// historyGapForAllBillingDays is historyGapUntil for all billing days that keys may have.
func (p *Policy) historyGapForAllBillingDays(t int64) historyGap {
	g := p.historyGapUntil(t)
	if !p.HasDays() || p.BillingDay() == 0 {
		return g
	}
	by := *p
	for by.Day = 1; by.Day <= calendar.MaxDay; by.Day++ {
		g = g.union(by.historyGapUntil(t))
	}
	return g.union(historyGap{ended: p.Zone.Date(t - 1)}) // in a key's own zone, a month can end at any hour
}

// backfillTime is how long the server is given to bring the histories of idle keys up to date after an edit, ns. A period
// that ends sooner after HISTORY was set does not count as recorded.
const backfillTime = 60e9

// SetNow gives the time of the edits that follow, unix ns of the wall clock.
func (s *Set) SetNow(now int64) { s.now = now }

// nextHistoryCoverage returns the recording of p when it replaces old, which may be nil.
func (s *Set) nextHistoryCoverage(p *Policy, old *Named) historyCoverage {
	switch epoch := max(s.now, s.maxGeneration+1); {
	case s.writeLevel >= InvoiceLevel && old != nil && (old.History > 0 || !old.coverage.former.isObsolete(s.now)):
		return s.continueHistoryCoverage(p, &old.Policy)
	case p.History == 0:
		return historyCoverage{}
	case old == nil:
		return historyCoverage{epoch: epoch, gap: p.historyGapUntil(s.now)}
	case old.Kind != p.Kind: // its counters do not tell the usage of the running period
		return historyCoverage{epoch: epoch, gap: p.historyGapForAllBillingDays(min(limit.CalendarLimitOf(p.At(s.now)).End, limit.MaxTime))}
	case old.History == 0: // its counters reach back to the start of the old calendar's period
		since := min(s.now+backfillTime, limit.MaxTime)
		return historyCoverage{epoch: epoch, gap: p.historyGapForAllBillingDays(since).union(old.historyGapForAllBillingDays(since))}
	}
	r := old.coverageAfterCalendarEdit(p, s.now)
	r.former = formerHistory{}
	if old.Retention() != p.Retention() { // a longer history brings nothing back
		r.gap = r.gap.union(old.historyGapUntil(old.HistoryStart(s.now)))
	}
	return r
}

// coverageAfterCalendarEdit returns the recording of p, with today's date if next has another calendar.
func (p *Policy) coverageAfterCalendarEdit(next *Policy, now int64) historyCoverage {
	r := p.coverage
	edited := view.Period(p.Limit) != view.Period(next.Limit) || p.Day != next.Day || p.Zone != next.Zone
	if edited && p.hasCalendarPeriods() {
		r.edited = p.Today(now)
	}
	return r
}

// HistoryEpoch changes whenever the policy begins to record usage. A key's history of another epoch has missed requests.
func (p *Policy) HistoryEpoch() int64 { return p.coverage.epoch }

// HistoryGap says which periods of a calendar window may be missing or incomplete at now, unix ns of the wall clock:
// those that began on or before one date, and those that ended on or before another. aged says that the last of them
// were recorded, but are older than History.
func (p *Policy) HistoryGap(now int64) (began, ended calendar.Date, aged bool) {
	unrecorded, dropped := p.coverage.gap, p.historyGapUntil(p.HistoryStart(now))
	if p.History == 0 {
		unrecorded = p.historyGapForAllBillingDays(now)
	}
	all := unrecorded.union(dropped)
	return all.began, all.ended, dropped.began > unrecorded.began
}

// CalendarEdited returns the last day on which a policy with a History got another period, billing day or zone, or 0.
func (p *Policy) CalendarEdited() calendar.Date { return p.coverage.edited }

// Today returns the policy's date at now, unix ns of the wall clock. Earlier days may have been invoiced, so an edit of
// the zone does not set it back.
func (p *Policy) Today(now int64) calendar.Date { return max(p.Zone.Date(now), p.coverage.edited) }

// HistoryStart returns the beginning of the oldest period that a calendar window keeps at now, both unix ns of the wall
// clock. Without History that is the current one.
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
		return errors.New("only a calendar window has a history")
	case p.coverage.epoch > limit.MaxBan:
		return errors.New("its history begins at no possible time")
	case p.coverage.former.graceEnd > limit.MaxBan, p.coverage.former.retention > limit.MaxBan:
		return errors.New("its former history ends at no possible time")
	case p.calendarEdit.at >= limit.MaxBan:
		return errors.New("the time of its last calendar edit is out of range")
	case p.History > maxHistory:
		return fmt.Errorf("a history has at most %d periods, not %d", maxHistory, p.History)
	}
	return nil
}

// Retention is how long History stores a period after its end, ns, or 0 without one. It is a period and two days more than
// History asks for, because the policy's calendar says what can be exported, and a key's billing day and zone may be
// ahead of that.
func (p *Policy) Retention() int64 {
	if p.History == 0 {
		return 0
	}
	usual := view.Period(p.Limit)
	longest := usual + usual/30 // a month of 31 days, or a leap year
	return min(int64(p.History)+1, limit.MaxPeriod/longest)*longest + 2*dayNs
}
