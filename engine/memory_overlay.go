package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// admitWrite checks a write of kind k against the format level, the key length, MaxSize and the memory limit, and
// claims the memory that Apply will need. objectBytes is the growth of the value's object. encodedBytes is the
// growth of the write set, excluding the key.
func (o *Overlay) admitWrite(tx *Tx, key []byte, k limit.Kind, objectBytes, encodedBytes int) error {
	if codec.IsHidden(tx.db) && codec.SpaceOf(tx.db).Has(codec.Accounting) {
		o.size += receiptWriteBytes
		return nil // receipts, histories and grants are checked before anything changes
	}
	if err := tx.checkKindSupported(k); err != nil {
		return err
	}
	if k.Level() > o.Level && InCatalog(tx.db, key) { // all shards get the overrides of networks
		return tx.checkCatalogLevel(k.Level())
	}
	if len(key) < 1 || len(key) > MaxKey {
		return ErrKey
	}
	if o.MaxSize > 0 && o.size+writeBytes+len(key)+encodedBytes > o.MaxSize {
		return ErrTooLarge
	}
	if o.reserved {
		return nil
	}
	err := o.claimMemory(int64(objectBytes)+o.recordBytesNeeded(tx, key), tx.memoryHeadroom(o.exists))
	if err != nil && tx.bypassesMemoryLimit(key, k) {
		return nil
	}
	return err
}

// claimMemory reserves bytes that Apply will allocate. It returns ErrOOM if they would exceed the memory limit by
// more than headroom.
func (o *Overlay) claimMemory(need, headroom int64) error {
	if need == 0 {
		return nil
	}
	if !o.ks.budget.Fits(o.grow+need, headroom) {
		return ErrOOM
	}
	o.grow += need
	o.headroom = max(o.headroom, headroom)
	return nil
}

// recordBytesNeeded returns the memory needed to create a record for the last key looked up, or 0 if the record
// exists.
func (o *Overlay) recordBytesNeeded(tx *Tx, key []byte) int64 {
	if o.found || (o.at >= 0 && o.entries[o.at].written) {
		return 0
	}
	if st := o.lockStripe(o.ks.stripeIndexOf(o.hash)); st != nil {
		defer o.unlockStripe(st)
		if t := st.tables[tx.db]; t != nil && t.Find(o.hash, key) != table.NoRef {
			return 0
		}
	}
	return int64(recordBytes + len(key))
}
