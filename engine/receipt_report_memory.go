package engine

import (
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/report"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// Reports have a memory limit of their own, half the limit of receipts, so that storing one never evicts a receipt
// or takes the place of a key. They are never evicted. Each weighs at least two and a half times as much as the
// receipt that it keeps, so such receipts fill at most a fifth of the receipt memory limit.

// reportBytes is the weight of a report without its object: the record, its share of the hash index and of the dirty
// list, the table's reference to the object, and its rows in the report.Index.
const reportBytes = 128 + report.IndexBytes

// reportObjectBytes is about the size of a report's object, without the key, the ID and the network.
const reportObjectBytes = 96

func estimateReportWeight(r *report.Report) int64 {
	return int64(reportBytes + reportObjectBytes + len(r.Key) + len(r.ID) + len(r.Network))
}

// reportTracker holds the memory accounting for a keyspace's reports, in bytes.
type reportTracker struct {
	weight     atomic.Int64
	weightByDB [Databases]atomic.Int64
}

// installReportHooks sets the options that make a table of reports keep its weight and its index up to date.
func (ks *Keyspace) installReportHooks(db uint8, o *table.Options) {
	r := &ks.reports
	o.Budget = ks.receipts.budget // only measures
	o.CountObject = func(name []byte, record limit.Object, n int32) {
		weight := int64(n) * int64(reportBytes+record.Bytes())
		r.weightByDB[db-codec.Reports].Add(weight)
		r.weight.Add(weight)
		ks.indexReport(db-codec.Reports, name, record, n)
	}
}

// resetDB zeroes the weight of a flushed database. The caller must hold all stripe locks.
func (r *reportTracker) resetDB(db int) {
	r.weight.Add(-r.weightByDB[db-codec.Reports].Swap(0))
}

// HasReports reports whether any database has a report. It takes no lock.
func (ks *Keyspace) HasReports() bool { return ks.reports.weight.Load() > 0 }

// exist is like Keyspace.HasReports, but includes the transaction's pending reports.
func (rs Reports) exist() bool { return rs.tx.ks.HasReports() || rs.tx.pendingReportBytes() > 0 }

// hasMemoryFor reports whether a new report of that weight fits. Half of the memory is kept for billed policies, so
// that a flood of other reports cannot change a bill.
func (rs Reports) hasMemoryFor(weight int64, billed bool) bool {
	tx := rs.tx
	maxBytes := tx.ks.maxReceiptMemory() / 2
	if !billed {
		maxBytes /= 2
	}
	return maxBytes == 0 || tx.ks.reports.weight.Load()+tx.pendingReportBytes()+weight <= maxBytes
}
