package engine

import "github.com/stint-dev/stint/engine/limit"

// This file updates a key's records after an undo: a calendar rollback or the end of an override. quota_undo.go
// computes the new values.

// pendingUndo says which of a key's records have not yet been updated for a calendar rollback or the end of an
// override.
type pendingUndo struct {
	history bool
	quota   bool // the counter or the grants
}

// findPendingUndo determines which of a key's records still need updating for a calendar rollback or the end of an
// override. After either event it runs for every settlement, so it must not allocate.
func findPendingUndo(tx *Tx, p *Policy, key []byte) (pending pendingUndo) {
	overrides, _ := tx.effectiveOverrides(p, key, false)
	by := new(*p)
	applyOverrides(by, &overrides)
	if tx.recordsHistory(by) {
		l := tx.readHistory(key)
		pending.history = applyUndoToHistory(tx, by, &l)
	}
	k := quota{tx: tx, key: key}
	if a := findGrantAccount(tx, p, key); a != nil {
		k.head = a.Head
		at, _ := k.pendingGrantsUndo(p)
		k.load(tx, p, key)
		pending.quota = at > 0 && k.hasActiveGrants()
	}
	if !k.findConvertibleCounter() {
		return pending
	}
	var q request
	tx.initRequest(&q, by, 0, limit.Peek, nil)
	_, hasSaved := k.savedCountFor(&q.Limit)
	returns := hasSaved && policyUndoneAt(tx, p) > 0
	lags := !q.SameWindow && k.pendingUndoTime(&q.Limit) > 0
	pending.quota = pending.quota || returns || lags
	return pending
}

// findConvertibleCounter looks up the key, and reports whether it is empty or holds a current calendar window. A
// counter of another algorithm may belong to THROTTLE, so only a check under the policy may convert it.
func (k *quota) findConvertibleCounter() bool {
	return k.findCounter(false) || k.tx.v.Kind == limit.None
}

// applyCalendarUndo updates the records of a key of p for any pending calendar rollback or ended override. p may be
// nil. It must not run under a multi-key lock, because network overrides are in other stripes.
func applyCalendarUndo(tx *Tx, p *Policy, key []byte) {
	k := quota{tx: tx, key: key}
	if tx.preparing || !tx.ownsKey(key) || !k.mayHavePendingUndo(p) {
		return
	}
	pending := findPendingUndo(tx, p, key)
	if pending.history {
		by := tx.Holding(p, key)
		l := tx.readHistory(key)
		applyUndoToHistory(tx, by, &l)
		tx.putHistory(key, &l.Head)
	}
	if pending.quota {
		moveQuotaToCurrentPeriod(tx, p, key)
	}
}

// moveQuotaToCurrentPeriod moves the counter and the grants of a key of p into the current period, as a denied check would.
func moveQuotaToCurrentPeriod(tx *Tx, p *Policy, key []byte) {
	by, _ := tx.LastChecked(p, key)
	q := request{quota: &tx.scratch().quota}
	q.quota.loadCurrentPeriod(tx, p, key, limit.Consume)
	if !q.quota.findConvertibleCounter() {
		return
	}
	tx.initRequest(&q, by, 0, limit.Force, nil)
	q.CostFollows = true
	_ = tx.chargeCounter(key, &q) // if this fails for lack of memory, the next check converts the counter
}
