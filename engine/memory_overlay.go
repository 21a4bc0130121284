package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// afford checks, before any change, that Apply will have the memory for a value of kind k. object is the
// memory of its object. effect is how many bytes the change adds to the effects, besides the key.
func (o *Overlay) afford(tx *Tx, key []byte, k limit.Kind, object, effect int) error {
	if tx.db > codec.Overrides {
		o.size += receiptEffectBytes
		return nil // receipts, ledgers and grants are checked before anything changes
	}
	if k.Level() > o.Level && k != limit.KindLayers { // Layers.Push knows their level
		return ErrLevel
	}
	if len(key) < 1 || len(key) > MaxKey {
		return ErrKey
	}
	if o.MaxSize > 0 && o.size+effectBytes+len(key)+effect > o.MaxSize {
		return ErrTooLarge
	}
	if o.reserved {
		return nil
	}
	err := o.take(int64(object)+o.recordNeed(tx, key), tx.headroom(o.exists))
	if err != nil && tx.hasRoom(key, k) {
		return nil
	}
	return err
}

// take counts memory that Apply will need, up to headroom bytes beyond the limit.
func (o *Overlay) take(need, headroom int64) error {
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

// recordNeed is the memory that the last key that was found will need. If it has a record, that is 0.
func (o *Overlay) recordNeed(tx *Tx, key []byte) int64 {
	if o.found || (o.at >= 0 && o.held[o.at].written) {
		return 0
	}
	if st := o.lock(o.ks.stripeIndexOf(o.hash)); st != nil {
		defer o.unlock(st)
		if t := st.tables[tx.db]; t != nil && t.Find(o.hash, key) != table.NoRef {
			return 0
		}
	}
	return int64(recordBytes + len(key))
}
