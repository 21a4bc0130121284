package engine

import "github.com/stint-dev/stint/engine/limit"

// This file stores what quota_undo.go derives.

// pendingUndo says which records of a key are behind an undo.
type pendingUndo struct {
	history bool
	quota   bool // the counter or the grants
}

// findPendingUndo looks at a key of p. Each settlement does so after an undo, so nothing is allocated.
func findPendingUndo(tx *Tx, p *Policy, key []byte) (pending pendingUndo) {
	overrides, _ := tx.applying(p, key, false)
	by := new(*p)
	applyStack(by, &overrides)
	if tx.records(by) {
		l := tx.ledgerOf(key)
		pending.history = undoInHistory(tx, by, &l)
	}
	k := quota{tx: tx, key: key}
	if a := findAccount(tx, p, key); a != nil {
		k.head = a.Head
		at, _ := k.undoMissedByGrants(p)
		k.open(tx, p, key)
		pending.quota = at > 0 && k.isInUse()
	}
	if !k.findConvertible() {
		return pending
	}
	var q request
	tx.requestUnder(&q, by, 0, limit.Peek, nil)
	_, hasSaved := k.savedFor(&q.Limit)
	returns := hasSaved && policyUndoneAt(tx, p) > 0
	lags := !q.SameWindow && k.missedUndo(&q.Limit) > 0
	pending.quota = pending.quota || returns || lags
	return pending
}

// findConvertible finds the key, and reports whether it is empty or has a running calendar window. A counter of another
// algorithm may belong to THROTTLE, so only a check of the policy converts that.
func (k *quota) findConvertible() bool { return k.findCounter(false) || k.tx.v.Kind == limit.None }

// applyUndo stores what an undo means for a key of p, which may be nil. No keys may be locked together, because overrides of
// networks are in other stripes.
func applyUndo(tx *Tx, p *Policy, key []byte) {
	k := quota{tx: tx, key: key}
	if tx.preparing || !tx.has(key) || !k.mayBeBehind(p) {
		return
	}
	pending := findPendingUndo(tx, p, key)
	if pending.history {
		by := tx.Holding(p, key)
		l := tx.ledgerOf(key)
		undoInHistory(tx, by, &l)
		tx.putLedger(key, &l.Head)
	}
	if pending.quota {
		convertQuota(tx, p, key)
	}
}

// convertQuota moves the counter and the grants of a key of p into the current period, as a denied check would.
func convertQuota(tx *Tx, p *Policy, key []byte) {
	by, _ := tx.LastChecked(p, key)
	q := request{quota: &tx.scratch().quota}
	q.quota.openRunning(tx, p, key, limit.Consume)
	if !q.quota.findConvertible() {
		return
	}
	tx.requestUnder(&q, by, 0, limit.Force, nil)
	q.CostFollows = true
	_ = tx.charge(key, &q) // without memory, the next check converts the counter
}
