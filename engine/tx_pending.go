package engine

// Retain counts bytes that the caller keeps for a function of After, and returns the sum for the transaction.
func (tx *Tx) Retain(bytes int) (sum int) {
	if o, held := tx.b.(*Overlay); held {
		o.retained += bytes
		return o.retained
	}
	return bytes
}

// After runs f when the transaction's changes are final, without any lock. It is for things that must not
// happen twice, or for nothing. f must not use the transaction.
func (tx *Tx) After(f func()) {
	if o, held := tx.b.(*Overlay); held {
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
	o, held := tx.b.(*Overlay)
	if !held {
		tx.ks.receipts.add(&t, tx.Wall(tx.now))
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
