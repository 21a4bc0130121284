package engine

import (
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// receiptTracker is what a keyspace knows of its receipts besides their tables.
type receiptTracker struct {
	budget *table.Budget // only counts; the bound applies to weight
	weight atomic.Int64  // bytes: see recordWeight
	byDB   [codec.Ledgers - codec.Receipts]struct{ weight, records atomic.Int64 }

	until atomic.Int64 // no receipt lives longer, unix ns

	repeats, settled, unknown, evictedOpen, evictedSettled atomic.Int64
	lastEviction                                           atomic.Int64

	victims evictionQueue
}

// installTableHooks makes the table of a database of receipts or resets count here.
func (r *receiptTracker) installTableHooks(db uint8, o *table.Options) {
	o.Budget, o.Recycle = r.budget, true
	o.CountLimits = func(n int32) { r.addWeight(db, int64(n)*limitBytes, 0) }
	o.Count = func(key []byte, n int32) {
		records := int64(n)
		if db < codec.Resets && len(key) != receipt.KeyBytes {
			records = 0
		}
		r.addWeight(db, int64(n)*recordWeight(db, key), records)
	}
}

func (r *receiptTracker) addWeight(db uint8, weight, records int64) {
	part := &r.byDB[db-codec.Receipts]
	part.weight.Add(weight)
	part.records.Add(records)
	r.weight.Add(weight)
}

// recordCount counts those of the databases from first on: receipts or marks, with expired ones.
func (r *receiptTracker) recordCount(baseDB int) (n int64) {
	for db := range Databases {
		n += r.byDB[baseDB-codec.Receipts+db].records.Load()
	}
	return n
}

// resetDB forgets the records of a database. The caller holds all locks.
func (r *receiptTracker) resetDB(db int) {
	part := &r.byDB[db-codec.Receipts]
	part.records.Store(0)
	r.weight.Add(-part.weight.Swap(0))
}

// receiptTally is what a transaction has done with receipts.
type receiptTally struct {
	added int64 // bytes; negative after evictions

	repeats, settled, unknown, evictedOpen, evictedSettled int64
}

// ReceiptStats has the counts of receipts. Events count in the process that has decided them, since its start.
type ReceiptStats struct {
	Stored  int64 // with expired ones that are not swept yet
	Size    int64 // bytes that count against MaxSize: 80 a receipt, and what goes with them
	MaxSize int64 // an eighth of Options.MaxMemory; 0: no bound
	Memory  int64 // bytes of their tables, which are no part of Stats.Memory

	Repeats int64 // requests that were answered from their receipt
	Settled int64 // costs that were made final, without retries
	Unknown int64 // calls of Settle for an ID that is unknown or expired

	// Receipts that were evicted before their time, and when the last one was: unix ns of the wall clock, or 0.
	EvictedOpen, EvictedSettled int64
	LastEviction                int64
}

// ReceiptStats takes no lock.
func (ks *Keyspace) ReceiptStats() ReceiptStats {
	r := &ks.receipts
	return ReceiptStats{
		Stored: r.recordCount(codec.Receipts), Size: r.weight.Load(), MaxSize: ks.maxReceiptMemory(), Memory: r.budget.Used(),
		Repeats: r.repeats.Load(), Settled: r.settled.Load(), Unknown: r.unknown.Load(),
		EvictedOpen: r.evictedOpen.Load(), EvictedSettled: r.evictedSettled.Load(), LastEviction: r.lastEviction.Load(),
	}
}

func (r *receiptTracker) addTally(t *receiptTally, wall int64) {
	add := func(to *atomic.Int64, n int64) {
		if n != 0 {
			to.Add(n)
		}
	}
	add(&r.repeats, t.repeats)
	add(&r.settled, t.settled)
	add(&r.unknown, t.unknown)
	add(&r.evictedOpen, t.evictedOpen)
	add(&r.evictedSettled, t.evictedSettled)
	if t.evictedOpen+t.evictedSettled > 0 {
		r.lastEviction.Store(wall)
	}
}

// trackExpiry must see every value that is stored. The second that it adds keeps the shared word from being written often.
func (r *receiptTracker) trackExpiry(v *limit.Value) {
	for v.Kind == limit.KindReceipt {
		if was := r.until.Load(); v.Ban <= was || r.until.CompareAndSwap(was, min(v.Ban+secondNs, limit.MaxBan)) {
			return
		}
	}
}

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
				if newReceiptVictim(db, new(receipt.Of(v)), tx.now).class == classSettled {
					found++
				}
			}
			return seen < settledSample
		})
		settled += records * receiptBytes * found / max(seen, 1)
	}
	return settled, ks.receipts.victims.lastOpen.Load()
}
