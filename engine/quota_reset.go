package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// prepareReset gives the head what it will have once the counter is deleted, and reports whether that differs. Otherwise
// the key could spend its grants again. Their IDs stay.
func (k *quota) prepareReset() (changed bool) {
	before := k.head
	switch {
	case k.head.End == limit.LifetimeEnd:
		k.head.Units = 0
		k.head.Count = 0
	case k.head.Saved.HasEnded(k.tx.now):
		k.head.Reset(k.head.Overage, k.stampAfterReset())
	case k.head.Total() == 0 || !supportsOverage(k.tx):
	case k.head.Overage > 0 || k.findCounter(false):
		k.head.Reset(k.overage(), k.stampAfterReset())
	}
	k.dirty = k.head != before
	return k.dirty
}

// stampAfterReset is the lowest stamp of the receipts that follow the mark of a reset now: see putResetMarker.
func (k *quota) stampAfterReset() int64 {
	tx := k.tx
	if tx.ks.receipts.until.Load() <= tx.now {
		return tx.now // it leaves no mark
	}
	return max(tx.now, tx.findResetMarker(codec.Resets, k.key)+1) + 1
}

// finishReset stores what prepareReset has found, and deletes the saved counts.
func (k *quota) finishReset() {
	if k.dirty {
		k.storeHead(nil)
	}
	if len(k.findSavedCounts()) > 0 {
		k.storeSavedCounts(nil)
	}
	k.recordResetInHistory()
}

// prepareOverwrite is prepareReset before the key that was found gets a value of Redis. It returns nil unless that holds a
// calendar window. Afterwards the key is found again.
func prepareOverwrite(tx *Tx, key []byte) *quota {
	if tx.v.Kind != limit.KindCalendar {
		return nil
	}
	k := new(quota)
	k.loadByKey(tx, key)
	k.prepareReset()
	k.findCounter(true)
	return k
}
