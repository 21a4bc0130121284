package engine

import "github.com/stint-dev/stint/engine/limit"

// The writes of an Overlay are pending until they are committed, and the direct backing has no pending writes. This file
// answers each question about pending writes for both, so that features need not know their backing.

// writesDirectly reports whether each write is final, under a lock that the transaction may hold until End.
func (tx *Tx) writesDirectly() bool { return tx.overlay == nil }

// hasPendingCopy reports whether the transaction has its own copy of a key.
func (tx *Tx) hasPendingCopy(db uint8, key []byte) bool {
	return tx.overlay != nil && tx.overlay.keys.find(tx.ks.hash(key), db, key) >= 0
}

// visitPending calls f with the transaction's own copies of a database's values, until f returns false.
func (tx *Tx) visitPending(db uint8, f func(v *limit.Value) bool) {
	o := tx.overlay
	if o == nil {
		return
	}
	for i := range o.entries {
		if o.keys.db(i) == db && !f(&o.entries[i].v) {
			return
		}
	}
}

// foundExistingKey reports whether the key that was found last has a value, or had a value before a pending deletion.
func (tx *Tx) foundExistingKey() bool {
	if o := tx.overlay; o != nil {
		return o.exists
	}
	return tx.direct.exists
}

// exceedsMaxWriteSet reports whether a write set of so many bytes is too large to replicate.
func (tx *Tx) exceedsMaxWriteSet(bytes int) bool {
	o := tx.overlay
	return o != nil && o.MaxSize > 0 && bytes > o.MaxSize
}

// overflowsWriteSet reports whether the pending writes, with so many more bytes, are too large to replicate.
func (tx *Tx) overflowsWriteSet(more int) bool {
	return tx.overlay != nil && tx.exceedsMaxWriteSet(tx.overlay.size+more)
}

// fitsMemory reports whether need bytes fit beside the pending writes, with headroom bytes above the memory limit.
func (tx *Tx) fitsMemory(need, headroom int64) bool {
	if o := tx.overlay; o != nil {
		need += o.grow
	}
	return tx.ks.budget.Fits(need, headroom)
}

// claimMemory is fitsMemory that also counts the bytes towards the pending writes. The error is ErrOOM.
func (tx *Tx) claimMemory(need, headroom int64) error {
	if o := tx.overlay; o != nil {
		return o.claimMemory(need, headroom)
	}
	if !tx.fitsMemory(need, headroom) {
		return ErrOOM
	}
	return nil
}

// noteGrantsChanged makes Overlay.ChangesPolicies true.
func (tx *Tx) noteGrantsChanged() {
	if o := tx.overlay; o != nil {
		o.changesGrants = true
	}
}

// Retain counts bytes that the caller keeps for a function of After, and returns the sum for the transaction.
func (tx *Tx) Retain(bytes int) (sum int) {
	if o := tx.overlay; o != nil {
		o.retained += bytes
		return o.retained
	}
	return bytes
}

// After runs f when the transaction's changes are final, without any lock. It is for things that must not
// happen twice, or for nothing. f must not use the transaction.
func (tx *Tx) After(f func()) {
	if o := tx.overlay; o != nil {
		o.after = append(o.after, f)
		return
	}
	f()
}

// RunAfter runs the functions of After since Begin. Whoever applies the overlay's effects calls it when they
// are final.
func (o *Overlay) RunAfter() {
	for _, f := range o.after {
		f()
	}
	o.after = nil
}

// tallyReceipts counts at once, or in an overlay when its changes are final.
func (tx *Tx) tallyReceipts(t receiptTally) {
	o := tx.overlay
	if o == nil {
		tx.ks.receipts.addTally(&t, tx.Wall(tx.now))
		return
	}
	sum := &o.receipts
	sum.added += t.added
	sum.repeats += t.repeats
	sum.settled += t.settled
	sum.unknown += t.unknown
	sum.evictedOpen += t.evictedOpen
	sum.evictedSettled += t.evictedSettled
}

// pendingReceiptBytes returns what the pending writes add to the weight of all receipts.
func (tx *Tx) pendingReceiptBytes() int64 {
	if o := tx.overlay; o != nil {
		return o.receipts.added
	}
	return 0
}

// addPendingReceiptBytes counts a new receipt until its table does.
func (tx *Tx) addPendingReceiptBytes(bytes int64) {
	if o := tx.overlay; o != nil {
		o.receipts.added += bytes
	}
}

// markEvictionExhausted ends the eviction of receipts until the commit, because only pending receipts are left.
func (tx *Tx) markEvictionExhausted() {
	if o := tx.overlay; o != nil {
		o.noVictims = true
	}
}

func (tx *Tx) isEvictionExhausted() bool { return tx.overlay != nil && tx.overlay.noVictims }
