package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A key follows a new calendar at its next check, so a wrong edit leaves idle keys alone. An undo cannot wait for that check:
// a key that stays in the wrong year would miss its renewal and its invoice. So the count, the grants and the history of a key
// end with the period in which the change was undone. An undo is a rollback of the policy, or the end of an override.
//
// Readers and checks derive this from the time of the undo. applyCalendarUndo stores the result, before a later change replaces that time.

// policyUndoneAt returns when an edit has brought back the calendar of p, unix ns of the wall clock, or 0. p may be nil.
func policyUndoneAt(tx *Tx, p *Policy) int64 {
	if p == nil {
		return 0
	}
	at, isUndo := p.LastCalendarEdit()
	if !isUndo || tx.scratch().changesCalendar {
		return 0
	}
	return at
}

// pendingUndoTime returns the time of an undo that the counter, which was found, has not followed into a calendar window. The
// time is unix ns of the wall clock, or 0 if there is no such undo.
func (k *quota) pendingUndoTime(window *limit.Params) int64 {
	tx := k.tx
	stored := grants.WindowOf(tx.v.Kind, &tx.v.Limit)
	current := grants.WindowOf(limit.KindCalendar, window)
	isCounter := tx.v.Kind != limit.None && tx.v.Kind != limit.KindNumber && tx.v.Kind != limit.KindData
	if !isCounter || stored.Matches(current) || tx.scratch().changesCalendar {
		return 0
	}
	p := tx.policyOfCounter(k.key)
	if p == nil {
		return 0
	}
	at, isUndo := p.LastCalendarEdit()
	// An override may explain either window, and the end of a network's override is not stored.
	isUndo = isUndo && current.HasPeriodOf(grants.Window{End: view.Period(p.Limit)}) && !mayHaveNetworkLimit(p, k.key)
	if ended := k.findOverrideEnd().At - tx.calendarShift(); ended > 0 && ended >= at {
		at = ended
		isUndo = ended <= tx.CalendarNow()
	}
	if !isUndo || stored.Start > at {
		return 0
	}
	return at
}

// hasMissedRenewal reports whether the count of the counter, which was found, has ended before a calendar window because of an undo.
func (k *quota) hasMissedRenewal(window *limit.Params) bool {
	at := k.pendingUndoTime(window)
	return at > 0 && at+k.tx.calendarShift() < view.Start(*window)
}

// savedCountsAfterUndo is findSavedCounts without the counts from before an undo, if the window w has begun since. A wrong billing day
// would otherwise carry its count into the next month.
func (k *quota) savedCountsAfterUndo(w grants.Window) savedcount.Counts {
	all := k.findSavedCounts()
	if len(all) == 0 {
		return all
	}
	at := policyUndoneAt(k.tx, k.tx.policyOfCounter(k.key))
	if at == 0 || w.Start <= at+k.tx.calendarShift() {
		return all
	}
	return slices.DeleteFunc(all, func(c savedcount.Count) bool { return max(c.In.Start, c.Next.Start) <= at })
}

// pendingGrantsUndo returns the time of an undo of p that the stored account has not followed, unix ns, or 0. period is the
// key's period at that time. Overrides do not matter, because grants follow a standing one at once, and no temporary one.
func (k *quota) pendingGrantsUndo(p *Policy) (at int64, period grants.Window) {
	tx := k.tx
	at = policyUndoneAt(tx, p)
	if at == 0 || k.head.End == 0 || k.head.Start > at {
		return 0, period
	}
	at += tx.calendarShift()
	standing := withPermanentOverrides(tx, p, k.key)
	period = windowAt(tx, &standing, at)
	if view.Period(standing.Limit) != view.Period(p.Limit) || k.head.Matches(period) {
		return 0, period
	}
	return at, period
}

// replayUndo moves the head into a period that is over, as a check at the time of the undo would have.
func (k *quota) replayUndo(at int64, period grants.Window) {
	h := &k.head
	if at >= h.End {
		h.EndPeriod(h.End)
	} else if k.tx.now < h.End { // the undo may be undone in turn
		h.Save(h.End, k.runningOverage(k.overage()), at)
	}
	if h.Saved.HasEnded(at) && h.Saved.Ended.IsDuring(period) {
		h.Restore(h.Running)
	}
	h.Window = period
	k.stored = period
}

// historyEpoch is the Epoch of a ledger that is written under p now. The stamp tells whether a ledger has seen an undo.
func historyEpoch(p *Policy) int64 {
	edited, _ := p.LastCalendarEdit()
	return max(p.HistoryEpoch(), edited)
}

// applyUndoToHistory gives the last period of l the end that a request would have given it just after an undo, and reports whether
// l has changed. p has the key's overrides.
func applyUndoToHistory(tx *Tx, p *Policy, l *usagehistory.Ledger) bool {
	at, isUndo := p.LastCalendarEdit()
	if !isUndo || l.Epoch == 0 || l.Epoch >= at || l.Period.End <= at {
		return false
	}
	by, own := tx.billingPolicy(p)
	today := own.Today(at)
	moved, fresh := l.Current(limit.CalendarLimitOf(by.At(at)), at, today)
	if !fresh && moved.End != l.Period.End {
		l.Period.End = moved.End
		l.Period.LastDay = max(own.Zone.Date(moved.End-1), today)
		l.Expires = max(l.Expires, tx.historyExpiry(&by, moved.End))
	}
	if isHistoryComplete(l, p) {
		l.Epoch = historyEpoch(p)
	} else {
		l.Epoch = 0 // the ledger has missed requests, and must keep saying so
	}
	return true
}

// mayHavePendingUndo reports whether the key can be behind an undo of p, which may be nil. tx.v stays.
func (k *quota) mayHavePendingUndo(p *Policy) bool {
	if p == nil || p.Kind != limit.KindCalendar {
		return false
	}
	saved, end := k.findSavedRecord()
	return len(saved) > 0 || end.At > 0 || policyUndoneAt(k.tx, p) > 0
}
