package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// This file charges and refunds a quota.

// needsOverageAccounting reports whether a request under a calendar window needs decideQuota. Nearly all are on a key without
// grants whose limit stays the same, and are allowed only within that.
func needsOverageAccounting(tx *Tx, q *request) bool {
	v := &tx.v
	counter := view.Quota(v) // meaningless for another algorithm, but then the limit is edited
	edited := v.Limit != q.Limit && v.Kind != limit.None
	forcedOver := q.Mode == limit.Force && (counter.Used()+q.Cost > view.Units(q.Limit) || v.Kind != limit.KindCalendar)
	return (q.quota != nil || counter.StoresOverage() || edited || forcedOver || mayRestoreSavedCount(tx, &q.Limit)) && supportsOverage(tx)
}

// decideQuota decides on the value that was found, stores the result, and sets q.overage.
func decideQuota(tx *Tx, key []byte, q *request) (limit.Result, error) {
	if q.quota != nil {
		return q.quota.decide(q, q.quota.head.Supply().Allowance(&q.Limit))
	}
	// The limit of the request has no grants. That of the counter may, if the policy has just got its first.
	k := quota{tx: tx, key: key}
	if tx.ks.usesGrants.Load() && key != nil {
		k.loadByKey(tx, key)
		k.findCounter(false)
	}
	return k.decide(q, view.Units(q.Limit))
}

func (k *quota) decide(q *request, allowance int64) (r limit.Result, err error) {
	before := k.usageForRequest(q, allowance)
	restore := k.beginCountRestore(&q.Limit, before)
	var after grants.Usage
	if kind := k.tx.v.Kind; kind == limit.KindCalendar || (kind == limit.None && before.Used == 0) {
		r, after, err = k.decideWindow(q, before, allowance)
	} else {
		r, after, err = k.convertAndDecide(q, before, allowance)
	}
	if err != nil {
		return r, err
	}
	q.overage = after.Overage - before.Overage
	k.storeOverage(after.Overage, &q.Limit)
	if restore.isNeeded() && q.Mode != limit.Peek {
		k.finishCountRestore(restore)
	}
	if r.WaitMs > 0 && !k.fitsNextPeriod(q, allowance) {
		r.WaitMs = -1
	}
	return r, nil
}

func (k *quota) decideWindow(q *request, u grants.Usage, allowance int64) (limit.Result, grants.Usage, error) {
	tx, v := k.tx, &k.tx.v
	counted := u.Used
	if view.Units(q.Limit) > allowance {
		counted -= u.Excess(allowance)
	}
	counter := view.Quota(v)
	exists := v.Kind != limit.None
	stored := counter.Used()
	sameWindow := q.SameWindow
	counter.SetUsed(counted)
	q.SameWindow = true // usageForRequest has converted the count
	r, store, _ := q.Decide(v, &tx.change, tx.now)
	q.SameWindow = sameWindow
	if !store {
		counter.SetUsed(stored)
		return r, u, nil
	}
	u = u.Add(counter.Used()-counted, allowance)
	return r, u, k.storeCounter(u, exists)
}

// convertAndDecide decides on a counter of another algorithm, or on usage that has outlived its counter.
func (k *quota) convertAndDecide(q *request, u grants.Usage, allowance int64) (limit.Result, grants.Usage, error) {
	v := &k.tx.v
	if (!q.replace && v.Kind != limit.None) || v.Kind == limit.KindNumber || v.Kind == limit.KindData {
		return limit.Result{}, u, ErrWrongType
	}
	var converted limit.Value
	if u.Used > 0 {
		converted.Kind = limit.KindCalendar // without the limit of q, so that a denial stores it too
	}
	if q.Mode == limit.Force {
		converted.Ban = v.Ban // the cost has passed the ban, which goes on
	}
	*v = converted
	return k.decideWindow(q, u, allowance)
}

// fitsNextPeriod is false if a denied request relies on bought units that will not come back, so that waiting is in vain.
func (k *quota) fitsNextPeriod(q *request, allowance int64) bool {
	spendsKept := k.head.Kept > 0 && k.tracksOverageIn(&q.Limit)
	if allowance > 0 && !spendsKept {
		return true
	}
	cost := q.Cost
	if q.Mode == limit.AtMost {
		cost = min(cost, 1)
	}
	return cost <= allowance+max(k.head.KeptLeft(), 0)
}

// refund gives units back to the calendar window that was found, and returns by how much its usage has changed.
// The units come off the overage first, apart from those that an allowance has covered.
func (k *quota) refund(units, covered int64, of limit.Taken) (r limit.Result, change grants.Usage, err error) {
	tx, v := k.tx, &k.tx.v
	counter := view.Quota(v)
	window := v.Limit
	before := k.reconciledCounterUsage()
	counter.SetUsed(before.Used)
	r, store := v.Refund(units, of, &tx.change, tx.now)
	after := before.Minus(grants.Usage{Used: covered})
	after = after.Add(counter.Used()-after.Used, 0)
	r.Remaining += k.excessAfterDowngrade(after, &v.Limit)
	if !store {
		return r, change, nil
	}
	if err := k.storeCounter(after, true); err != nil {
		return r, change, err
	}
	k.storeOverage(after.Overage, &window)
	return r, after.Minus(before), nil
}
