package engine

import (
	"hash/maphash"

	"github.com/stint-dev/stint/engine/internal/limitconflict"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// limitConflictKey returns the hash that identifies key and the selected database in Keyspace.limitConflicts.
func (tx *Tx) limitConflictKey(key []byte) uint64 {
	return maphash.Bytes(tx.ks.seed, key) + uint64(tx.db)
}

// refreshPinnedLimit records that a caller still sends the inline limit p. If p is pinned for the key, this extends
// the pin: see isStoredLimitPinned. Call it only if limitConflicts.Holding is true.
func (tx *Tx) refreshPinnedLimit(key []byte, p limit.Params, m limit.Mode) {
	if !tx.byPolicy && m != limit.Peek {
		tx.ks.limitConflicts.Sent(tx.limitConflictKey(key), p, tx.now)
	}
}

// isStoredLimitPinned reports whether the counter in tx.v must keep its stored limit instead of converting to q's
// inline limit, which has a shorter window. This happens when callers keep sending conflicting limits for one key:
// see package limitconflict. It also records the conflict.
func (tx *Tx) isStoredLimitPinned(key []byte, q *request) bool {
	v, ks := &tx.v, tx.ks
	if ks.limitConflicts.Holding(tx.now) {
		tx.refreshPinnedLimit(key, q.Limit, q.Mode)
	}
	related := v.Kind == q.Kind || limit.AreLogAndSliding(v.Kind, q.Kind)
	if v.Limit == q.Limit || !related || q.Kind == limit.KindLeases || tx.byPolicy || ks.statsOff ||
		limitconflict.Window(q.Kind, q.Limit) >= limitconflict.Window(q.Kind, v.Limit) {
		return false
	}
	if tx.AbandonProbe() {
		return false
	}
	peek := q.Mode == limit.Peek || (q.Cost == 0 && !q.CostFollows)
	holds, again := ks.limitConflicts.Shorten(tx.limitConflictKey(key), q.Kind, v.Limit, peek, tx.now)
	if again && !peek {
		ks.conflictCount.Add(1)
		ks.conflictNotes.Add(tx.db, key, "", 0, 0)
	}
	return holds
}

// decideUnderBothLimits decides a request under both the pinned limit in tx.v and the request's own limit. It
// charges both limits or neither.
func (tx *Tx) decideUnderBothLimits(key []byte, q *request) (limit.Result, error) {
	id, longer, own := tx.limitConflictKey(key), *q, q.Request
	longer.Kind, longer.Limit = tx.v.Kind, tx.v.Limit
	longer.Admit = view.Units(tx.v.Limit)
	if q.Mode != limit.Force {
		own.Mode = limit.Peek
		if q.Mode == limit.AtMost {
			own.Cost = min(q.Cost, 1)
		}
		first := tx.ks.limitConflicts.Decide(id, longer.Limit, own, tx.now)
		if first.Refused() {
			longer.Mode, longer.Cost = limit.Peek, own.Cost
			r, err := tx.decideSlowPath(key, &longer)
			r = stricterResult(first, r)
			if err == nil && limit.Counts(q.Cost, q.Mode, true) {
				tx.b.countDecision(tx, key, false)
				tx.b.recordDenial(tx, key, newDenial(ReasonQuota, r.WaitMs, q.Cost, q.Mode))
			}
			return r, err
		}
		if q.Mode == limit.AtMost {
			longer.Cost = min(q.Cost, first.Remaining)
		}
	}
	r, err := tx.decideSlowPath(key, &longer)
	if err != nil {
		return r, err
	}
	own = q.Request
	if r.Refused() {
		own.Mode, own.Cost = limit.Peek, 0
	} else if q.Mode == limit.AtMost {
		own.Cost = r.Allowed
	}
	return stricterResult(tx.ks.limitConflicts.Decide(id, longer.Limit, own, tx.now), r), nil
}

// stricterResult merges the results of two limits into own. The merged result denies if either limit does, and has
// the lower Remaining and the later reset.
func stricterResult(own, other limit.Result) limit.Result {
	switch {
	case own.Refused() == other.Refused():
		own.WaitMs = longerWait(own.WaitMs, other.WaitMs)
	case other.Refused():
		own.Allowed, own.WaitMs = 0, other.WaitMs
	}
	own.Remaining, own.ResetMs = min(own.Remaining, other.Remaining), max(own.ResetMs, other.ResetMs)
	return own
}
