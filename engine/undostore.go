package engine

import "github.com/stint-dev/stint/engine/limit"

// This file stores what undo.go derives.

// pendingUndo says which records of a key are behind an undo.
type pendingUndo struct {
	history bool
	quota   bool // the grants, or a counter that would outlast the period of the undo

	// certain says that the quota is known to have been under the wrong calendar, or that its period is over.
	certain bool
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
		stored := a.Head
		k.head = stored
		at, period := k.undoMissedByGrants(p)
		// An account whose kept units were all spent expires with its period, and could not return them afterwards.
		mayReturnKept := stored.Saved.HasEnded(tx.now) && stored.Kept+stored.Saved.Ended.KeptSpent > 0
		k.open(tx, p, key)
		pending.quota = at > 0 && k.isInUse()
		pending.certain = pending.quota && stored.Saved.Until != 0 && (stored.End > period.End || mayReturnKept)
	}
	if !k.findCounter(false) {
		return pending // a counter of another algorithm may belong to THROTTLE, so only a check of the policy converts it
	}
	var q request
	tx.requestUnder(&q, by, 0, limit.Peek, nil)
	if q.SameWindow || k.missedUndo(&q.Limit) == 0 {
		return pending
	}
	if renewed := k.missedRenewal(&q.Limit); renewed || tx.v.Limit.C > q.Limit.C {
		_, returns := k.savedFor(&q.Limit)
		pending.quota = true
		pending.certain = pending.certain || returns || renewed
	}
	return pending
}

// applyUndo stores what an undo means for a key of p, which may be nil. No keys may be locked together, because overrides of
// networks are in other stripes.
//
// The server's walk over all keys sets onlyCertain. A second rollback brings the mistake back, and must not convert every key.
func applyUndo(tx *Tx, p *Policy, key []byte, onlyCertain bool) {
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
	if pending.certain || (pending.quota && !onlyCertain) {
		convertQuota(tx, p, key)
	}
}

// convertQuota moves the counter and the grants of a key of p into the current period, as a denied check would.
func convertQuota(tx *Tx, p *Policy, key []byte) {
	by, _ := tx.LastChecked(p, key)
	q := request{quota: &tx.scratch().quota}
	q.quota.openRunning(tx, p, key, limit.Consume)
	if !q.quota.findCounter(true) {
		return
	}
	tx.requestUnder(&q, by, 0, limit.Force, nil)
	q.CostFollows = true
	_ = tx.charge(key, &q) // without memory, the next check converts the counter
}
