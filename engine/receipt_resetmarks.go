package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/limitconflict"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A counter can lose the units of a request early: it is deleted, or converted to a limit that frees them sooner. Settle
// would then take them off what other requests have used since. So either leaves a reset mark, and Settle gives nothing
// back to requests before the mark.
//
// A mark is a number in a hidden database, under the counter's own key and so in its stripe. It lives until the units
// would have been freed anyway, or until all receipts have expired. It counts against the bound of receipts. Evicting it
// must not create units, so that raises the floor of its hash slot, which is a mark for all keys of the slot.

// markReset runs before the value that was found is deleted or overwritten. Afterwards that is found again.
func (tx *Tx) markReset(key []byte) {
	if until := tx.refundableUntil(); until > 0 {
		tx.putResetMarker(key, until)
	}
}

// refundableUntil returns until when a receipt may take units off the value that was found, unix ns, or 0.
func (tx *Tx) refundableUntil() int64 {
	switch tx.v.Kind {
	case limit.None, limit.KindNumber, limit.KindData, limit.KindLeases, limit.KindLayers:
		return 0
	}
	if until := tx.ks.receipts.until.Load(); until > tx.now {
		return min(until, tx.v.Expiry())
	}
	return 0
}

// resetMarkerExpiry returns how long a mark must live if the value that was found gets another algorithm or limit, unix
// ns, or 0 if it keeps all units for at least as long as before. ceiling is that of limit.Request.
func (tx *Tx) resetMarkerExpiry(k limit.Kind, to limit.Params, ceiling int64) (until int64) {
	until = tx.refundableUntil()
	if until == 0 || tx.v.Kind.Algorithm() != k {
		return until
	}
	from, keeps := tx.v.Limit, false
	switch k {
	case limit.KindFixed, limit.KindSliding: // even a longer window may end sooner
		keeps = view.Period(to) == view.Period(from)
	case limit.KindCalendar:
		keeps = view.End(to) >= min(until, view.End(from)) && limit.CalendarLimitOf(to).Convert(1, limit.CalendarLimitOf(from), tx.now) == 1
	default:
		keeps = limitconflict.Window(k, to) >= limitconflict.Window(k, from)
		if ceiling > 0 { // the bucket keeps its tokens, and not their share
			keeps = view.Units(from) <= ceiling && !limit.BucketLimitOf(to).Faster(limit.BucketLimitOf(from))
		}
	}
	if keeps {
		return 0
	}
	return until
}

// putResetMarker marks a counter as reset now, and finds it again.
func (tx *Tx) putResetMarker(key []byte, until int64) {
	last := tx.findResetMarker(codec.Resets, key)
	mark := max(tx.now, last+1) // a batch may reset it several times in one instant
	tx.advanceResetMarker(codec.Resets, key, mark, until)
	if tx.receiptsNearLimit() {
		v := newMarkerVictim(tx.db, mark)
		v.key = bytes.Clone(key)
		tx.ks.receipts.victims.recent.add(v)
	}
	if last == 0 {
		weight := recordWeight(codec.Resets, key)
		tx.tallyReceipts(receiptTally{added: weight})
		tx.deferEviction(weight)
	}
	tx.b.find(tx, key, true)
}

// findResetMarker returns a mark or a floor, about its time in unix ns, or 0.
func (tx *Tx) findResetMarker(baseDB uint8, key []byte) int64 {
	tx.findHidden(baseDB, key)
	return view.MarkOf(&tx.v).At
}

// advanceResetMarker raises the mark or floor that findResetMarker has just looked for.
func (tx *Tx) advanceResetMarker(baseDB uint8, key []byte, mark, until int64) {
	old := view.MarkOf(&tx.v)
	tx.v = view.Mark{At: max(old.At, mark), Until: max(old.Until, until, mark+1, tx.now+1)}.Value()
	tx.putHidden(baseDB, key)
}

// wasResetSince reports whether the counter of r may have lost the units of its receipt.
func (tx *Tx) wasResetSince(r *Request, was *receipt.Receipt) bool {
	mark := max(tx.findResetMarker(codec.Resets, r.Key), tx.findResetMarker(codec.Receipts, r.receipt.Floor()))
	return mark > 0 && mark >= was.Stamp()
}

// evictResetMarker replaces a mark with the floor of its slot, and returns the bytes that this frees.
func (tx *Tx) evictResetMarker(v victim) int64 {
	mark := tx.findResetMarker(codec.Resets, v.key)
	if mark != v.at {
		return 0
	}
	if mark > 0 {
		until := view.MarkOf(&tx.v).Until
		floor := &tx.scratch().name
		*floor = receipt.NameOf(v.key, nil)
		tx.findResetMarker(codec.Receipts, floor.Floor())
		tx.advanceResetMarker(codec.Receipts, floor.Floor(), mark, until)
		if tx.findResetMarker(codec.Resets, v.key) != mark { // its stripe was unlocked
			return 0
		}
	}
	return tx.removeReceiptRecord(codec.Resets, v.key)
}
