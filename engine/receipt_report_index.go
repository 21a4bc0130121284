package engine

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/report"
	"github.com/stint-dev/stint/engine/limit"
)

// Each table of reports has an index, under the same stripe lock. Only the table's hook writes to the index, so it
// holds exactly the committed reports, whether they came from a transaction, a leader, a file or another shard.

// indexReport adds a report to the index of its table if n is +1, and removes it if n is −1. A corrupt record is not
// indexed. The caller holds the lock of the report's stripe.
func (ks *Keyspace) indexReport(db uint8, name []byte, record limit.Object, n int32) {
	var text data.Value
	r, ok := decodeReport(record, &text)
	if !ok {
		return
	}
	indexes := &ks.stripeOf(ks.hash(name)).reportIndexes
	if indexes[db] == nil {
		indexes[db] = new(report.Index)
	}
	entry := report.Entry{Due: r.Due, KeyHash: ks.hash(r.Key)}
	copy(entry.Name[:], name)
	if n > 0 {
		indexes[db].Add(entry)
	} else {
		indexes[db].Remove(entry)
	}
	ks.receipts.budget.Force(int64(n) * report.IndexBytes)
}

// dropReportIndexes frees the indexes of a flushed database. The caller holds all stripe locks.
func (ks *Keyspace) dropReportIndexes(db uint8) {
	for i := range ks.stripes {
		indexes := &ks.stripes[i].reportIndexes
		if indexes[db] != nil {
			ks.receipts.budget.Release(int64(indexes[db].Len()) * report.IndexBytes)
			indexes[db] = nil
		}
	}
}

// visitIndexed calls f with the committed reports in a range. It releases the stripe lock after each scanStep reports.
func (rs Reports) visitIndexed(in report.Range, f func(v *limit.Value)) {
	tx := rs.tx
	tx.shared.walks++
	tx.End()
	for i := range tx.ks.stripes {
		for rest, done := in, false; !done; {
			done = rs.scanIndex(i, &rest, f)
		}
	}
}

func (rs Reports) scanIndex(stripeIndex int, rest *report.Range, f func(v *limit.Value)) (done bool) {
	tx := rs.tx
	st := tx.b.lockStripe(stripeIndex)
	if st == nil {
		return true
	}
	defer tx.b.unlockStripe(st)
	index := st.reportIndexes[tx.db]
	if index == nil {
		return true
	}
	var v limit.Value
	return index.Scan(rest, scanStep, func(name []byte) {
		st.tables[codec.Reports+tx.db].Get(tx.ks.hash(name), name, &v)
		f(&v)
	})
}
