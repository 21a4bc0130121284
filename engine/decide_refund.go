package engine

import (
	"github.com/stint-dev/stint/engine/limit"
)

// Refund gives units back to a limiter under its stored limit, but never more than were used. units must be within
// 0 … limit.MaxUnits. The limit.Taken argument describes the request that was charged. If it is zero, units that
// have refilled since the charge are credited a second time. For a missing key, the result has Allowed 1 and is
// otherwise zero.
//
// Refund returns ErrWrongType for a Redis value, and for leases, which must be released instead. On an Overlay it
// can also return ErrTooLarge. A refund needs no memory.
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
		r, err = tx.refundCounter(key, units, of)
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

func (tx *Tx) refundCounter(key []byte, units int64, of limit.Taken) (limit.Result, error) {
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
