package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// This file restores a key's saved count when the key switches back to a calendar window that it left early.

// mayRestoreSavedCount reports whether a saved count may apply when tx.v is checked in the given calendar window. A
// counter of another algorithm compares as a different window.
func mayRestoreSavedCount(tx *Tx, window *limit.Params) bool {
	v := &tx.v
	return tx.ks.usesSavedCounts.Load() && (view.End(v.Limit) != view.End(*window) || view.Start(v.Limit) != view.Start(*window) || view.Quota(v).Used() == 0)
}

// savedCountFor returns the saved count to restore in the given calendar window. tx.v must hold the key's counter.
func (k *quota) savedCountFor(window *limit.Params) (u savedcount.Usage, found bool) {
	if !mayRestoreSavedCount(k.tx, window) {
		return u, false
	}
	w := grants.WindowOf(limit.KindCalendar, window)
	return k.savedCountsAfterUndo(w).Find(w, k.tx.now)
}

// includesSavedCount reports whether u, the usage in tx.v, has carried over the count that is saved for the given window.
func (k *quota) includesSavedCount(u grants.Usage, window *limit.Params) bool {
	tx := k.tx
	saved, found := k.savedCountFor(window)
	if !found || u.Used < saved.Used {
		return false
	}
	return k.findSavedCounts().ContinueIn(grants.WindowOf(tx.v.Kind, &tx.v.Limit), grants.WindowOf(limit.KindCalendar, window), tx.now)
}

// shouldRestoreGrants is called when the account moves to the period next. It reports whether to restore the grants
// that an earlier calendar change cut short.
//
// Grants that lasted to the end of a month are restored only if the key returns to a period that it left. A new
// billing day alone does not restore them.
//
// It may also discard those grants from k.head. This happens when the key must have left a yearly period, and its
// month now changes again. If the grants were retained, undoing only the second change would restore them.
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

// countRestore describes a saved count that is about to be restored into a counter.
type countRestore struct {
	to grants.Window // the window being restored; zero if there is nothing to restore

	// absorbs means that the current and saved counts are unrelated, and only the higher one is kept. This needs a
	// reset marker, or a refund for a request in the other window would be subtracted from the saved count.
	absorbs bool

	onlySaved bool // the resulting usage is no higher than the saved count
}

func (r countRestore) isNeeded() bool { return r.to.End != 0 }

// beginCountRestore must be called before tx.v is converted to the given calendar window with the usage u.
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

// finishCountRestore drops the saved count if the stored counter now includes it, and looks up the counter again.
func (k *quota) finishCountRestore(r countRestore) {
	tx := k.tx
	stored := k.findCounter(true) && view.Quota(&tx.v).Used() > 0 && grants.WindowOf(tx.v.Kind, &tx.v.Limit) == r.to
	if !stored {
		return
	}
	k.storeSavedCounts(k.findSavedCounts().HandOver(r.to, tx.now))
	if k.dirty {
		k.storeGrantAccount(nil)
	}
	if r.onlySaved {
		k.resumeHistory(r.to)
	}
	k.findCounter(true)
	if r.absorbs {
		tx.markReset(k.key)
	}
}

// findWithSavedCount looks up a key without writing. If the policy has switched back to a window with a saved
// count, it sets tx.v to the counter that the next check will store, loads k to match, and returns true. If the
// count should already have been renewed (see hasMissedRenewal), it clears tx.v.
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

// findForInspect is like findWithSavedCount, but prefers the stored calendar counter if that already has the whole
// count. Inspect then shows the stored limit, as after any other policy edit.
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

// restoreSavedCount stores the counter that findWithSavedCount computes. Call it before a write that would
// otherwise miss the saved count. It must not run under a multi-key lock, because network overrides are in other
// stripes.
func restoreSavedCount(tx *Tx, key []byte) {
	applyCalendarUndo(tx, tx.policyOfCounter(key), key)
	reader := quota{tx: tx, key: key}
	if len(reader.findSavedCounts()) == 0 || !reader.findWithSavedCount(tx, key) {
		return
	}
	q := request{
		replace: true,
		quota:   &tx.scratch().quota,
		Request: limit.Request{Kind: limit.KindCalendar, Limit: tx.v.Limit, Admit: view.Units(tx.v.Limit), Mode: limit.Force, CostFollows: true},
	}
	if p := tx.policyOfCounter(key); p != nil {
		q.quota.loadCurrentPeriod(tx, p, key, limit.Consume)
		q.quota.findCounter(true)
		_ = tx.chargeCounter(key, &q)
	}
}

// When a policy returns to a calendar window from another algorithm, the usage history normally resumes by
// importing the counter's usage. But the history already includes the saved count, and has final costs where the
// saved count has estimates. The next two functions prevent that count from being recorded twice.

// isCoveredBySavedCount reports whether a saved count that is not yet restored accounts for all of count.
func isCoveredBySavedCount(tx *Tx, p *Policy, key []byte, count int64) bool {
	k := quota{tx: tx, key: key}
	window := tx.calendarWindowAt(&p.Policy, tx.now).Params()
	k.findCounter(false)
	saved, found := k.savedCountFor(&window)
	return found && count <= saved.Used
}

// resumeHistory marks the usage history as complete if its last period extends into the restored window w.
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
