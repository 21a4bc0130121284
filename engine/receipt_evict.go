package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
)

// Receipts without a report and reset markers are the only records that are ever evicted. An eviction can make a retry
// count twice or leave an estimated cost charged, but never grants extra units. The leader chooses the victims and
// deletes them with ordinary writes, so replicas agree.
//
// These constants are the weights of the records, in bytes, including their share of the index and the dirty list.
// The receipt memory limit applies to the sum of the weights rather than to pages, because a page is freed only
// with its last record.
const (
	receiptBytes     = 80
	networkBytes     = 240 // a record that names a network's counter
	resetMarkerBytes = 56  // excluding the key
	limitBytes       = 48  // per distinct limit in a table

	// requestBytes is the maximum weight that one request adds.
	requestBytes = receiptBytes + networkBytes + limitBytes
	// minReceiptMemory is the lowest receipt memory limit. It fits the receipts of the largest request.
	minReceiptMemory = 1024 * receiptBytes
)

// recordWeight returns the bytes that a receipt or reset marker record counts towards the receipt memory limit.
func recordWeight(db uint8, key []byte) int64 {
	switch {
	case codec.SpaceOf(db).Base == codec.Resets:
		return int64(resetMarkerBytes + len(key) + len(key)/3) // rounding up to a table slot's size adds up to a third
	case len(key) == receipt.KeyBytes:
		return receiptBytes
	case len(key) > receipt.KeyBytes:
		return networkBytes
	}
	return 0 // a slot-wide reset marker (floor) cannot be evicted, and there is at most one per hash slot
}

// maxReceiptMemory returns the memory limit for receipts in bytes, or 0 if there is none.
func (ks *Keyspace) maxReceiptMemory() int64 {
	if maxMemory := ks.budget.Max(); maxMemory > 0 {
		return max(maxMemory/8, minReceiptMemory)
	}
	return 0
}

// receiptsOverLimit reports whether receipts, including this transaction's pending ones, exceed their memory limit.
func (tx *Tx) receiptsOverLimit() bool { return tx.receiptsExceed(16) }

// receiptsNearLimit reports whether receipts are so close to their memory limit that a new record may soon have to
// be evicted.
func (tx *Tx) receiptsNearLimit() bool { return tx.receiptsExceed(15) }

// receiptsFarOverLimit reports whether receipts are so far above their memory limit that eviction cannot wait for a
// better victim.
func (tx *Tx) receiptsFarOverLimit() bool { return tx.receiptsExceed(17) }

// receiptsExceed reports whether receipts use more than sixteenths/16 of their memory limit.
func (tx *Tx) receiptsExceed(sixteenths int64) bool {
	n := tx.ks.receipts.weight.Load() + tx.pendingReceiptBytes()
	maxBytes := tx.ks.maxReceiptMemory()
	return maxBytes > 0 && n > maxBytes+(sixteenths-16)*(maxBytes/16)
}

// deferEviction postpones evictReceipts until End in a direct transaction, which must keep its locks. An overlay
// evicts immediately.
func (tx *Tx) deferEviction(added int64) {
	if tx.writesDirectly() {
		tx.unevicted += added
	} else {
		tx.evictReceipts(added)
	}
}

// evictReceipts enforces the receipt memory limit after a transaction has stored at most added bytes. It evicts up
// to twice that amount, so that usage also converges on a limit that was lowered.
func (tx *Tx) evictReceipts(added int64) {
	if tx.AbandonProbe() {
		return // a probe never commits, so it must not consume the shared eviction queue
	}
	left := 2 * (added + tx.unevicted)
	tx.unevicted = 0
	if !tx.receiptsOverLimit() {
		return
	}
	if tx.inAtomic() { // evict after the commit: Atomic must not lock other stripes, and may retry
		ks, now := tx.ks, tx.now
		tx.After(func() { ks.Begin(now).evictReceipts(added) })
		return
	}
	defer tx.Select(tx.db)
	// Search again only after an eviction has succeeded. Otherwise, finding only stale victims would loop forever.
	for search := true; left > 0 && tx.receiptsOverLimit() && !tx.isEvictionExhausted(); {
		tx.b.releaseLocks()
		v, ok := tx.ks.receipts.victims.next(tx, &search)
		if !ok {
			tx.markEvictionExhausted()
			break
		}
		tx.Select(v.db)
		if freed := tx.evict(v); freed > 0 {
			left, search = left-freed, true
		}
	}
	tx.b.releaseLocks()
}

// mayEvict reports whether this shard owns the record. It does not own records in a slot that is migrating in or
// has migrated out.
func (tx *Tx) mayEvict(db uint8, key []byte) bool {
	return tx.owns == nil || tx.owns.Slots.Has(SlotOf(db, key))
}

// evict deletes a victim and returns the bytes freed, or 0 if the record has since been removed or changed.
func (tx *Tx) evict(v victim) (freed int64) {
	if v.key != nil {
		if !tx.mayEvict(codec.Resets, v.key) {
			return 0
		}
		return tx.evictResetMarker(v)
	}
	name := &tx.scratch().name // use a copy, so that v does not escape to the heap
	*name = v.name
	r, live := tx.findReceipt(name)
	switch {
	case r.At != v.at, r.HasReport(), !tx.mayEvict(codec.Receipts, name.Key()):
		return 0
	case r.Flags&receipt.Settled != 0, live && isSpare(&r, tx.now):
		tx.tallyReceipts(receiptTally{evictedSettled: 1})
	case live:
		tx.tallyReceipts(receiptTally{evictedOpen: 1})
		tx.ks.receipts.victims.lastOpen.Store(tx.Wall(tx.now))
	}
	freed = tx.removeReceiptRecord(codec.Receipts, name.Key())
	if v.elsewhere && r.Flags&receipt.Settled == 0 { // for a settled receipt, Settle has already removed the network record
		freed += tx.dropReceiptNetwork(name)
	}
	return freed
}
