package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// admitWrite checks, before any change, that Apply will have the memory for a value of kind k. object is the
// memory of its object. effect is how many bytes the change adds to the effects, besides the key.
func (o *Overlay) admitWrite(tx *Tx, key []byte, k limit.Kind, objectBytes, encodedBytes int) error {
	if tx.db > codec.Overrides {
		o.size += receiptWriteBytes
		return nil // receipts, ledgers and grants are checked before anything changes
	}
	if k.Level() > o.Level && k != limit.KindLayers { // Layers.Push knows their level
		return ErrLevel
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

// claimMemory counts memory that Apply will need, up to headroom bytes beyond the limit.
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

// recordBytesNeeded is the memory that the last key that was found will need. If it has a record, that is 0.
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
