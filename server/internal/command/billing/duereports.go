package billing

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
)

// This file settles the reports of requests whose TTL has ended without a settlement. The leader does so every
// second, and before an export.

// reportsPerUpdate is the number of reports that one update settles. The leader decides no requests during an update.
const reportsPerUpdate = 256

// UpdateFunc runs f in a transaction that may change the keys of this node's shard. It has the reader's database
// selected.
type UpdateFunc func(f func(*engine.Tx)) error

// SettleDueReports settles the reports that are due at reader's time in its selected database, and whose key begins with
// prefix. A report that cannot be settled remains, and does not stop the others. The result is nil only if none
// remains.
func SettleDueReports(reader *engine.Tx, prefix []byte, update UpdateFunc) (first error) {
	due := engine.ReportsOf(reader).Due(prefix)
	for chunk := range slices.Chunk(due, reportsPerUpdate) {
		var failed error
		err := update(func(tx *engine.Tx) {
			failed = nil
			for _, report := range chunk {
				failed = cmp.Or(failed, engine.ReportsOf(tx).Settle(report))
			}
		})
		if err != nil {
			return err
		}
		first = cmp.Or(first, failed)
	}
	return first
}
