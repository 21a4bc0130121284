package engine

import (
	"github.com/stint-dev/stint/engine/limit"
)

// Refund gives units, 0 … limit.MaxUnits, back to a limiter of any kind, under the limit it remembers, but
// never more than were used. of describes the request that took them. If that is unknown, units that have
// refilled since are given back twice. For a key without a limiter the answer is allowed 1 and zeros. Leases
// can only be released. For them the error is ErrWrongType, which is the only error, because Refund needs no
// memory.
func (tx *Tx) Refund(key []byte, units int64, of limit.Taken) (limit.Result, error) {
	var r limit.Result
	var err error
	var k quota
	var refunded usageDelta
	restoreSavedCount(tx, key)
	k.loadByKey(tx, key)
	if k.findCounter(true) {
		r, refunded.counted, err = k.refund(units, 0, of)
	} else {
		r, err = tx.refund(key, units, of)
	}
	if err != nil {
		return r, err
	}
	if tx.v.Ban > 0 {
		tx.extendResetToBanEnd(&r)
	}
	refunded.units = refunded.counted.Used
	tx.correctUsage(key, tx.now, refunded)
	return r, nil
}

func (tx *Tx) refund(key []byte, units int64, of limit.Taken) (limit.Result, error) {
	v := &tx.v
	switch {
	case v.Kind == limit.None:
		return limit.Result{Allowed: 1}, nil
	case v.Kind == limit.KindLoans:
		return tx.refundWithLoans(key, units, of)
	case v.Kind > limit.KindLog && v.Kind != limit.KindCalendar:
		return limit.Result{}, ErrWrongType
	}
	r, store := v.Refund(units, of, &tx.change, tx.now)
	if !store {
		return r, nil
	}
	return r, tx.storeCounter(key, v.Kind, v.Limit)
}
