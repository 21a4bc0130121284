package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/limit"
)

// settledSample is how many records of a database ReceiptPressure reads. Their keys are hashes, so it is a fair sample.
const settledSample = 2048

// ReceiptPressure tells a bound that is too low from one that settled receipts fill, as they do under a billed policy.
// settled estimates the bytes of ReceiptStats.Size that are evicted before any open receipt. lastOpenEviction is unix ns of
// the wall clock, or 0.
func (ks *Keyspace) ReceiptPressure() (settled, lastOpenEviction int64) {
	tx := ks.Begin(0)
	defer tx.End()
	for db := range uint8(Databases) {
		records := ks.receipts.byDB[db].records.Load()
		if records == 0 {
			continue
		}
		var seen, found int64
		visitStored(tx, codec.Receipts+db, func(v *limit.Value) bool {
			if v.Kind == limit.KindReceipt {
				seen++
				if victimOfReceipt(db, new(receipt.Of(v)), tx.now).class == classSettled {
					found++
				}
			}
			return seen < settledSample
		})
		settled += records * receiptBytes * found / max(seen, 1)
	}
	return settled, ks.receipts.victims.lastOpen.Load()
}
