package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// This file gives a key its saved count when it returns to a calendar window.

// mayRestoreSavedCount reports whether a saved count may apply if the value that was found is checked in a calendar window.
// The limit of another algorithm reads as a different window.
func mayRestoreSavedCount(tx *Tx, window *limit.Params) bool {
	v := &tx.v
	return tx.ks.usesSavedCounts.Load() && (view.End(v.Limit) != view.End(*window) || view.Start(v.Limit) != view.Start(*window) || view.Quota(v).Used() == 0)
}

// savedCountFor returns the count that the key, which was found, returns to in a calendar window.
func (k *quota) savedCountFor(window *limit.Params) (u savedcount.Usage, found bool) {
	if !mayRestoreSavedCount(k.tx, window) {
		return u, false
	}
	w := grants.WindowOf(limit.KindCalendar, window)
	return k.savedCountsAfterUndo(w).Find(w, k.tx.now)
}

// shouldRestoreGrants reports whether the account, which moves to another period of p, gets back the grants that have ended early.
//
// Grants that have lasted to the end of a month return only to a period that the key has left, and not to any new billing day.
// If that period can only be a year, another change of the month forgets them, or undoing this change would return them too.
func (k *quota) shouldRestoreGrants(p *Policy, next grants.Window) bool {
	tx, saved := k.tx, &k.head.Saved
	earlier := slices.DeleteFunc(k.savedCountsAfterUndo(next), func(c savedcount.Count) bool { return !saved.Ended.IsDuring(c.In) })
	_, hasCount := earlier.Find(next, tx.now)
	overlaps := saved.Ended.IsDuring(next)
	if hasCount || !k.stored.IsMonth() || k.stored.IsShorter(next) {
		return hasCount || overlaps
	}
	rolledBack := policyUndoneAt(tx, p)+tx.calendarShift() >= saved.Ended.At
	if overlaps && (rolledBack || saved.EndsWith(next)) {
		return true
	}
	changesMonth := overlaps || tx.now < k.stored.End || next.IsShorter(k.stored)
	hasSavedMonth := slices.ContainsFunc(earlier, func(c savedcount.Count) bool { return c.In.IsMonth() })
	if changesMonth && saved.OutlastsAnyMonth() && !hasSavedMonth {
		saved.Ended = grants.Ended{}
	}
	return false
}

// countRestore is a counter that is about to get a saved count.
type countRestore struct {
	to grants.Window // zero if it gets none

	// absorbs says that only the higher of two unrelated counts stays. A lower final cost of a request that has counted in the
	// other window would then come off the saved count.
	absorbs bool

	onlySaved bool // the counter gets no more than the saved count
}

func (r countRestore) isNeeded() bool { return r.to.End != 0 }

// beginCountRestore runs before the value that was found is converted to a calendar window with that usage.
func (k *quota) beginCountRestore(window *limit.Params, u grants.Usage) countRestore {
	tx := k.tx
	saved, found := k.savedCountFor(window)
	if !found {
		return countRestore{}
	}
	r := countRestore{to: grants.WindowOf(limit.KindCalendar, window), onlySaved: u.Used <= saved.Used}
	if tx.v.Kind == limit.KindCalendar && k.counterUsage().Covered() > 0 {
		r.absorbs = !k.findSavedCounts().ContinueIn(grants.WindowOf(tx.v.Kind, &tx.v.Limit), r.to, tx.now)
	}
	return r
}

// finishCountRestore drops the saved count if the counter was stored with it, and finds that again.
func (k *quota) finishCountRestore(r countRestore) {
	tx := k.tx
	stored := k.findCounter(true) && view.Quota(&tx.v).Used() > 0 && grants.WindowOf(tx.v.Kind, &tx.v.Limit) == r.to
	if !stored {
		return
	}
	k.storeSavedCounts(k.findSavedCounts().HandOver(r.to, tx.now))
	if k.dirty {
		k.storeHead(nil)
	}
	if r.onlySaved {
		k.resumeHistory(r.to)
	}
	k.findCounter(true)
	if r.absorbs {
		tx.markReset(k.key)
	}
}

// findWithSavedCount finds a key for a reader. If its policy is back in the window of a saved count, tx.v is the counter that
// the next check will store, and k is open for that. If the count has missed a renewal, tx.v is empty.
func (k *quota) findWithSavedCount(tx *Tx, key []byte) (restored bool) {
	*k = quota{tx: tx, key: key}
	k.findCounter(false)
	p := tx.policyOfCounter(key)
	if tx.v.Kind == limit.KindNumber || tx.v.Kind == limit.KindData || !k.mayHavePendingUndo(p) {
		return false
	}
	by := tx.Holding(p, key)
	k.load(tx, p, key)
	if k.hasActiveGrants() {
		k.moveToCurrentPeriod(p, false)
	}
	k.findCounter(false)
	var q request
	tx.initRequest(&q, by, 0, limit.Peek, nil)
	saved, found := k.savedCountFor(&q.Limit)
	if !found {
		onlyCount := tx.v.Kind == limit.KindCalendar && tx.v.Ban == 0
		if onlyCount && !q.SameWindow && k.hasMissedRenewal(&q.Limit) {
			tx.v = limit.Value{}
		}
		return false
	}
	view.SetUnits(&q.Limit, unitsWithGrants(saved.Allowance, k.head.Supply().In(&q.Limit)))
	u := k.usageForRequest(&q, saved.Allowance)
	tx.v = limit.Value{Kind: limit.KindCalendar, Limit: q.Limit, Ban: tx.v.Ban}
	u.Store(&tx.v, saved.Allowance)
	k.inCounter = k.head.Supply()
	return true
}

// findForInspect is findWithSavedCount, but a calendar window that has the whole count keeps the limit that it remembers, as after
// any other edit.
func (k *quota) findForInspect(tx *Tx, key []byte) (restored bool) {
	if !k.findWithSavedCount(tx, key) {
		return false
	}
	next := tx.v
	if k.findCounter(false) && view.Quota(&tx.v).Used() == view.Quota(&next).Used() {
		return false
	}
	tx.v = next
	return true
}

// restoreSavedCount stores what findWithSavedCount finds, before a change that would otherwise miss the saved count. No keys may be
// locked together, because overrides of networks are in other stripes.
func restoreSavedCount(tx *Tx, key []byte) {
	applyCalendarUndo(tx, tx.policyOfCounter(key), key)
	reader := quota{tx: tx, key: key}
	if len(reader.findSavedCounts()) == 0 || !reader.findWithSavedCount(tx, key) {
		return
	}
	q := request{replace: true, quota: &tx.scratch().quota}
	q.Request = limit.Request{Kind: limit.KindCalendar, Limit: tx.v.Limit, Admit: view.Units(tx.v.Limit), Mode: limit.Force, CostFollows: true}
	if p := tx.policyOfCounter(key); p != nil {
		q.quota.loadCurrentPeriod(tx, p, key, limit.Consume)
		q.quota.findCounter(true)
		_ = tx.chargeCounter(key, &q)
	}
}

// A history that another algorithm has interrupted begins again with what the counter holds. But it has recorded the saved
// count already, and with the final costs where that has the estimates. These two keep it from taking that count again.

// isCoveredBySavedCount reports whether the count of a key under p is a saved one that its counter has yet to get.
func isCoveredBySavedCount(tx *Tx, p *Policy, key []byte, count int64) bool {
	k := quota{tx: tx, key: key}
	window := tx.calendarWindowAt(&p.Policy, tx.now).Params()
	k.findCounter(false)
	saved, found := k.savedCountFor(&window)
	return found && count <= saved.Used
}

// resumeHistory marks the history as complete if it reaches into the window to which the key has returned.
func (k *quota) resumeHistory(w grants.Window) {
	tx := k.tx
	p := tx.policyOfCounter(k.key)
	if p == nil || !tx.recordsHistory(p) {
		return
	}
	l := tx.readHistory(k.key)
	if !isHistoryComplete(&l, p) && l.Period.End > w.Start-tx.calendarShift() {
		applyUndoToHistory(tx, new(withPermanentOverrides(tx, p, k.key)), &l)
		l.Epoch = historyEpoch(p)
		tx.putHistory(k.key, &l.Head)
	}
}
