package engine

import (
	"github.com/stint-dev/stint/engine/limit"
)

// request is a request for a decision on a key.
type request struct {
	limit.Request
	replace bool // convert state of another kind, instead of returning ErrWrongType
	bans    bool // a ban refuses it, with the error banned

	quota   *quota // if the limit of a calendar window includes grants
	overage int64  // what the decision has charged beyond the allowance
}

// applyPolicyOptions makes the request of a bucket obey the bans and the tiers of a policy, which may be nil.
func (q *request) applyPolicyOptions(p *Policy) {
	if p != nil {
		q.bans, q.Ceiling = p.Bans(q.Mode), p.Ceiling
	}
}

// longerWait returns the longer of two waits in ms. −1 means never, which is the longest.
func longerWait(a, b int64) int64 {
	if a < 0 || b < 0 {
		return -1
	}
	return max(a, b)
}

// decide finds the key and decides on it.
func (tx *Tx) decide(key []byte, q *request) (limit.Result, error) {
	tx.b.find(tx, key, true)
	return tx.decideFoundKey(key, q)
}

// decideFoundKey decides on the value that was found. If there is too little memory, it removes full keys and
// tries again.
func (tx *Tx) decideFoundKey(key []byte, q *request) (r limit.Result, err error) {
	for again := false; ; again = true {
		if tx.isStoredLimitPinned(key, q) {
			r, err = tx.decideUnderBothLimits(key, q)
		} else {
			r, err = tx.decideSlowPath(key, q)
		}
		if err != ErrOOM || again || !tx.reclaimExpired() {
			return r, err
		}
		tx.b.find(tx, key, true)
	}
}

// decideSlowPath decides on any value that was found: a new one, one under another limit, or none.
func (tx *Tx) decideSlowPath(key []byte, q *request) (r limit.Result, err error) {
	v := &tx.v
	if q.bans && v.Ban > 0 {
		return tx.resultForBannedKey(q), bannedError{}
	}
	q.ByPolicy = tx.byPolicy
	store, markerUntil := false, int64(0)
	var leaving *counterConversion
	if v.Kind != limit.None && (v.Kind != q.Kind || v.Limit != q.Limit) && !q.SameWindow {
		tx.keepRateForLongDebt(q)
		markerUntil = tx.resetMarkerExpiry(q.Kind, q.Limit, q.Ceiling)
		leaving = beginConversion(tx, q.Kind, &q.Limit)
	}
	if q.Kind == limit.KindCalendar && needsOverageAccounting(tx, q) {
		r, err = decideQuota(tx, key, q)
	} else if v.Kind.Algorithm() != q.Kind && v.Kind != limit.None {
		r, err = tx.convertAndDecide(key, q)
	} else if v.Kind == limit.KindLoans {
		r, err = tx.decideWithLoans(key, &q.Request)
	} else if r, store, err = q.Decide(v, &tx.change, tx.now); err == nil && store {
		err = tx.storeCounter(key, q.Kind, q.Limit)
	}
	if err != nil {
		return limit.Result{}, err
	}
	if leaving != nil && q.Mode != limit.Peek {
		leaving.saveCount(tx, key, q.quota)
	}
	if markerUntil > 0 && q.Mode != limit.Peek && (q.Cost > 0 || q.CostFollows || r.Refused()) {
		tx.putResetMarker(key, markerUntil)
	}
	if limit.Counts(q.Cost, q.Mode, r.Refused()) {
		tx.b.countDecision(tx, key, r.Allowed > 0)
		if r.Allowed <= 0 && !tx.byPolicy {
			tx.b.recordDenial(tx, key, ReasonQuota, r.WaitMs)
		}
		if q.Cost == 0 || q.Kind == limit.KindLeases {
			tx.AbandonProbe()
		}
		if r.Forgotten != 0 && !tx.AbandonProbe() {
			tx.ks.forgotten.Add(r.Forgotten)
		}
	}
	if v.Ban > 0 {
		tx.extendResetToBanEnd(&r)
	}
	return r, nil
}

// convertAndDecide decides on the value that was found, which is not of the request's algorithm.
func (tx *Tx) convertAndDecide(key []byte, q *request) (limit.Result, error) {
	v := &tx.v
	if !q.replace || v.Kind == limit.KindNumber || v.Kind == limit.KindData {
		return limit.Result{}, ErrWrongType
	}
	ban := v.Ban
	r, store, err := q.Replace(v, &tx.change, tx.now)
	tx.b.discardFoundValue()
	if err != nil || !store {
		return r, err
	}
	if err = tx.storeCounter(key, q.Kind, q.Limit); err == nil && ban > 0 && q.Mode == limit.Force {
		err = tx.restoreBan(key, ban) // the cost has passed the ban, which goes on
	}
	if r.Refused() {
		return r, nil // without memory for the conversion the refusal stands, and no failure mode may answer
	}
	return r, err
}

// chargeCounter changes the counter that was found as q says. It is no decision, so nothing counts it.
func (tx *Tx) chargeCounter(key []byte, q *request) (err error) {
	var r limit.Result
	store, markerUntil := false, tx.resetMarkerExpiry(q.Kind, q.Limit, q.Ceiling)
	leaving := beginConversion(tx, q.Kind, &q.Limit)
	v := &tx.v
	if q.Kind == limit.KindCalendar && needsOverageAccounting(tx, q) {
		r, err = decideQuota(tx, key, q)
	} else if v.Kind.Algorithm() != q.Kind && v.Kind != limit.None {
		r, err = tx.convertAndDecide(key, q)
	} else if v.Kind == limit.KindLoans {
		r, err = tx.decideWithLoans(key, &q.Request)
	} else if r, store, err = q.Decide(v, &tx.change, tx.now); err == nil && store {
		err = tx.storeCounter(key, q.Kind, q.Limit)
	}
	if err == nil && leaving != nil && !q.SameWindow {
		leaving.saveCount(tx, key, q.quota)
	}
	if err == nil && markerUntil > 0 && !q.SameWindow {
		tx.putResetMarker(key, markerUntil)
	}
	if err == nil && r.Forgotten != 0 {
		tx.ks.forgotten.Add(r.Forgotten)
	}
	return err
}
