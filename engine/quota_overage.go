package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
)

// This file charges, refunds and resets a quota.

// mayMeetOverage reports whether a request under a calendar window needs decideQuota. Nearly all are on a key without
// grants whose limit stays the same, and are allowed only within that.
func mayMeetOverage(tx *Tx, q *request) bool {
	v := &tx.v
	edited := v.Limit != q.Limit && v.Kind != limit.None
	forcedOver := q.Mode == limit.Force && (v.W[0]+q.Cost > q.Limit.A || v.Kind != limit.KindCalendar)
	return (q.quota != nil || v.W[1] != 0 || edited || forcedOver || mayReturnTo(tx, &q.Limit)) && hasOverage(tx)
}

// decideQuota decides on the value that was found, stores the result, and sets q.overage.
func decideQuota(tx *Tx, key []byte, q *request) (limit.Result, error) {
	if q.quota != nil {
		return q.quota.decide(q, q.quota.head.Supply().Allowance(&q.Limit))
	}
	// The limit of the request has no grants. That of the counter may, if the policy has just got its first.
	k := quota{tx: tx, key: key}
	if tx.ks.granted.Load() && key != nil {
		k.openByName(tx, key)
		k.findCounter(false)
	}
	return k.decide(q, q.Limit.A)
}

func (k *quota) decide(q *request, allowance int64) (r limit.Result, err error) {
	before := k.usageUnder(q, allowance)
	back := k.beginReturn(&q.Limit, before)
	var after grants.Usage
	if kind := k.tx.v.Kind; kind == limit.KindCalendar || (kind == limit.None && before.Used == 0) {
		r, after, err = k.decideWindow(q, before, allowance)
	} else {
		r, after, err = k.decideConverted(q, before, allowance)
	}
	if err != nil {
		return r, err
	}
	q.overage = after.Overage - before.Overage
	k.storeOverage(after.Overage, &q.Limit)
	if back.happens() && q.Mode != limit.Peek {
		k.finishReturn(back)
	}
	if r.WaitMs > 0 && !k.allowsNextPeriod(q, allowance) {
		r.WaitMs = -1
	}
	return r, nil
}

func (k *quota) decideWindow(q *request, u grants.Usage, allowance int64) (limit.Result, grants.Usage, error) {
	tx, v := k.tx, &k.tx.v
	counted := u.Used
	if q.Limit.A > allowance {
		counted -= u.Excess(allowance)
	}
	exists, stored, sameWindow := v.Kind != limit.None, v.W[0], q.SameWindow
	v.W[0] = counted
	q.SameWindow = true // usageUnder has converted the count
	r, store, _ := q.Decide(v, &tx.change, tx.now)
	q.SameWindow = sameWindow
	if !store {
		v.W[0] = stored
		return r, u, nil
	}
	u = u.Add(v.W[0]-counted, allowance)
	return r, u, k.storeCounter(u, exists)
}

// decideConverted decides on a counter of another algorithm, or on usage that has outlived its counter.
func (k *quota) decideConverted(q *request, u grants.Usage, allowance int64) (limit.Result, grants.Usage, error) {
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

// allowsNextPeriod is false if a denied request relies on bought units that will not come back, so that waiting is in vain.
func (k *quota) allowsNextPeriod(q *request, allowance int64) bool {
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
	window := v.Limit
	before := k.completeCounterUsage()
	v.W[0] = before.Used
	r, store := v.Refund(units, of, &tx.change, tx.now)
	after := before.Minus(grants.Usage{Used: covered})
	after = after.Add(v.W[0]-after.Used, 0)
	r.Remaining += k.excess(after, &v.Limit)
	if !store {
		return r, change, nil
	}
	if err := k.storeCounter(after, true); err != nil {
		return r, change, err
	}
	k.storeOverage(after.Overage, &window)
	return r, after.Minus(before), nil
}

// prepareReset gives the head what it will have once the counter is deleted, and reports whether that differs. Otherwise
// the key could spend its grants again. Their IDs stay.
func (k *quota) prepareReset() (changed bool) {
	before := k.head
	switch {
	case k.head.End == limit.LifetimeEnd:
		k.head.Units = 0
		k.head.Count = 0
	case k.head.Saved.HasEnded(k.tx.now):
		k.head.Reset(k.head.Overage, k.stampAfterReset())
	case k.head.Total() == 0 || !hasOverage(k.tx):
	case k.head.Overage > 0 || k.findCounter(false):
		k.head.Reset(k.overage(), k.stampAfterReset())
	}
	k.unstored = k.head != before
	return k.unstored
}

// stampAfterReset is the lowest stamp of the receipts that follow the mark of a reset now: see putMark.
func (k *quota) stampAfterReset() int64 {
	tx := k.tx
	if tx.ks.receipts.until.Load() <= tx.now {
		return tx.now // it leaves no mark
	}
	return max(tx.now, tx.markIn(codec.Resets, k.key)+1) + 1
}

// finishReset stores what prepareReset has found, and deletes the saved counts.
func (k *quota) finishReset() {
	if k.unstored {
		k.storeHead(nil)
	}
	if len(k.findSaved()) > 0 {
		k.storeSaved(nil)
	}
	k.recordReset()
}

// prepareOverwrite is prepareReset before the key that was found gets a value of Redis. It returns nil unless that holds a
// calendar window. Afterwards the key is found again.
func prepareOverwrite(tx *Tx, key []byte) *quota {
	if tx.v.Kind != limit.KindCalendar {
		return nil
	}
	k := new(quota)
	k.openByName(tx, key)
	k.prepareReset()
	k.findCounter(true)
	return k
}
