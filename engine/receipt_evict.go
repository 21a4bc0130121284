package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
)

// Receipts and reset marks are the only records that are ever evicted. Losing one can make a retry count twice or leave
// an estimate charged, but gives nobody a unit. Whoever decides chooses the victims and deletes them as any key, so
// replicas agree.
//
// The bound applies to the sum of these weights and not to the pages, because a page is freed only with its last record.
// Each is in bytes, with the record's share of the index and the dirty list.
const (
	receiptBytes     = 80
	networkBytes     = 240 // of the string that names a network's counter
	resetMarkerBytes = 56  // without its key
	limitBytes       = 48  // of each different limit in a table

	// requestBytes is the most that one request adds.
	requestBytes = receiptBytes + networkBytes + limitBytes
	// minReceiptMemory leaves room for the receipts of the largest request.
	minReceiptMemory = 1024 * receiptBytes
)

// recordWeight is the weight of a record in a database of receipts or resets.
func recordWeight(db uint8, key []byte) int64 {
	switch {
	case db >= codec.Resets:
		return int64(resetMarkerBytes + len(key) + len(key)/3) // the largest slots are a third larger than their smallest record
	case len(key) == receipt.KeyBytes:
		return receiptBytes
	case len(key) > receipt.KeyBytes:
		return networkBytes
	}
	return 0 // floors cannot be evicted, and there is at most one for each hash slot
}

// maxReceiptMemory is the bound in bytes, or 0 if there is none.
func (ks *Keyspace) maxReceiptMemory() int64 {
	if maxMemory := ks.budget.Max(); maxMemory > 0 {
		return max(maxMemory/8, minReceiptMemory)
	}
	return 0
}

// receiptsOverLimit reports whether the receipts exceed their bound, with those of the transaction.
func (tx *Tx) receiptsOverLimit() bool { return tx.receiptsExceed(16) }

// receiptsNearLimit reports whether a new record may soon be needed as a victim.
func (tx *Tx) receiptsNearLimit() bool { return tx.receiptsExceed(15) }

// receiptsFarOverLimit reports whether eviction cannot wait for a better victim.
func (tx *Tx) receiptsFarOverLimit() bool { return tx.receiptsExceed(17) }

// receiptsExceed compares the receipts with so many sixteenths of their bound.
func (tx *Tx) receiptsExceed(sixteenths int64) bool {
	n := tx.ks.receipts.weight.Load() + tx.pendingReceiptBytes()
	maxBytes := tx.ks.maxReceiptMemory()
	return maxBytes > 0 && n > maxBytes+(sixteenths-16)*(maxBytes/16)
}

// deferEviction is evictReceipts for a transaction that must keep its locks until End.
func (tx *Tx) deferEviction(added int64) {
	if tx.writesDirectly() {
		tx.unevicted += added
	} else {
		tx.evictReceipts(added)
	}
}

// evictReceipts runs after a transaction has added up to so many bytes. It evicts up to twice as many, so that the
// receipts also follow a bound that was lowered.
func (tx *Tx) evictReceipts(added int64) {
	if tx.AbandonProbe() {
		return // the victims are shared, and the probe would use them up
	}
	left := 2 * (added + tx.unevicted)
	tx.unevicted = 0
	if !tx.receiptsOverLimit() {
		return
	}
	if tx.inAtomic() { // Atomic must not lock other stripes, or run this twice
		ks, now := tx.ks, tx.now
		tx.After(func() { ks.Begin(now).evictReceipts(added) })
		return
	}
	defer tx.Select(tx.db)
	// Each search must follow some progress, or one that finds only stale victims would repeat for ever.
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

// mayEvict reports whether a record is this shard's. Those of a slot that is moving in or has moved out are not.
func (tx *Tx) mayEvict(db uint8, key []byte) bool {
	return tx.owns == nil || tx.owns.Slots.Has(SlotOf(db, key))
}

// evict returns the bytes that it has freed: 0 if the victim has gone or changed.
func (tx *Tx) evict(v victim) (freed int64) {
	if v.key != nil {
		if !tx.mayEvict(codec.Resets, v.key) {
			return 0
		}
		return tx.evictResetMarker(v)
	}
	name := &tx.scratch().name // the backing would make v's escape
	*name = v.name
	r, live := tx.findReceipt(name)
	switch {
	case r.At != v.at, !tx.mayEvict(codec.Receipts, name.Key()):
		return 0
	case r.Flags&receipt.Settled != 0:
		tx.tallyReceipts(receiptTally{evictedSettled: 1})
	case live:
		tx.tallyReceipts(receiptTally{evictedOpen: 1})
		tx.ks.receipts.victims.lastOpen.Store(tx.Wall(tx.now))
	}
	freed = tx.removeReceiptRecord(codec.Receipts, name.Key())
	if v.elsewhere && r.Flags&receipt.Settled == 0 { // Settle has dropped it
		freed += tx.dropReceiptNetwork(name)
	}
	return freed
}
