package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// In this file, an "undo" reverts a calendar change, by a policy rollback or by the end of an override.
//
// A calendar change applies lazily, at each key's next check, so a mistaken edit does not affect idle keys. An undo
// cannot wait for the next check: a key left in a mistaken yearly window would miss its renewal and its invoice. A
// key's count, grants and history period therefore end with the period in which the undo happened.
//
// Reads and checks derive this from the time of the undo. applyCalendarUndo stores the result before a later change
// overwrites that time.

// policyUndoneAt returns when p's last calendar change was rolled back, in wall-clock unix ns, or 0. p may be nil.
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

// pendingUndoTime returns the time of an undo (a calendar rollback or the end of an override) that has not yet been
// applied to the counter in tx.v, in wall-clock unix ns, or 0. window is the key's current calendar window.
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
	// Ignore the rollback if either window may come from an override. For a network override this must be assumed,
	// because its end time is not stored.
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

// hasMissedRenewal reports whether the count in tx.v is obsolete, because its calendar was rolled back, or its
// override ended, before the given window began.
func (k *quota) hasMissedRenewal(window *limit.Params) bool {
	at := k.pendingUndoTime(window)
	return at > 0 && at+k.tx.calendarShift() < view.Start(*window)
}

// savedCountsAfterUndo returns the saved counts. If w began after a calendar rollback, it omits the counts from
// before the rollback. This prevents the count under a mistaken billing day from carrying over into the next month.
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

// pendingGrantsUndo returns the time of a calendar rollback of p that has not yet been applied to the grant
// account, in unix ns, or 0. period is the key's period at that time. The end of an override is never pending,
// because grants follow permanent overrides immediately and ignore temporary ones.
func (k *quota) pendingGrantsUndo(p *Policy) (at int64, period grants.Window) {
	tx := k.tx
	at = policyUndoneAt(tx, p)
	if at == 0 || k.head.End == 0 || k.head.Start > at {
		return 0, period
	}
	at += tx.calendarShift()
	permanent := withPermanentOverrides(tx, p, k.key)
	period = windowAt(tx, &permanent, at)
	if view.Period(permanent.Limit) != view.Period(p.Limit) || k.head.Matches(period) {
		return 0, period
	}
	return at, period
}

// replayUndo moves k.head into a past period, as a check at the time of the calendar rollback would have done.
func (k *quota) replayUndo(at int64, period grants.Window) {
	h := &k.head
	if at >= h.End {
		h.EndPeriod(h.End)
	} else if k.tx.now < h.End { // remember the period, in case the rollback is itself rolled back
		h.Save(h.End, k.overageState(k.overage()), at)
	}
	if h.Saved.HasEnded(at) && h.Saved.Ended.IsDuring(period) {
		h.Restore(h.Running)
	}
	h.Window = period
	k.stored = period
}

// historyEpoch returns the Epoch to store in a usage history written under p. Readers use the Epoch to tell whether
// a calendar rollback has been applied to the history.
func historyEpoch(p *Policy) int64 {
	edited, _ := p.LastCalendarEdit()
	return max(p.HistoryEpoch(), edited)
}

// applyUndoToHistory applies a pending calendar rollback to l, and reports whether l changed. The last period gets
// the end that a request just after the rollback would have set. p must include the key's overrides.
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
		l.Epoch = 0 // the history has missed requests, so keep it marked as incomplete
	}
	return true
}

// mayHavePendingUndo reports whether a calendar rollback or the end of an override may still have to be applied to
// the key. p may be nil. It preserves tx.v.
func (k *quota) mayHavePendingUndo(p *Policy) bool {
	if p == nil || p.Kind != limit.KindCalendar {
		return false
	}
	saved, end := k.findSavedRecord()
	return len(saved) > 0 || end.At > 0 || policyUndoneAt(k.tx, p) > 0
}
