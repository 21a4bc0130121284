package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
)

// newTable makes the table of one database in one stripe.
func (ks *Keyspace) newTable(db uint8) *table.Table {
	space := codec.SpaceOf(db)
	o := table.Options{Budget: ks.budget, Track: ks.track, Hash: ks.hash, SparesReserve: space.Has(codec.SparesReserve)}
	if space.Has(codec.Evictable) {
		ks.receipts.installTableHooks(db, &o)
	}
	switch space.Base {
	case codec.Overrides:
		o.Count, o.CountObject = ks.countAddressOverride, ks.countAddressBlock
	case codec.Receipts, codec.Resets, codec.Ledgers:
		ks.markReceiptsOrHistoryUsed()
	case codec.Grants:
		ks.markGrantsUsed()
	case codec.Saved:
		ks.markSavedCountsUsed()
	case codec.Reports:
		ks.markReportsUsed()
		ks.installReportHooks(db, &o)
	}
	t := table.New(o)
	if ks.patching {
		t.TrackPatches()
	}
	return t
}

// databaseRanges returns the first database number of each range that may be in use: the client-visible range and
// its hidden ranges. Unused ranges must not be flushed, because a flush is recorded with database numbers that
// older releases cannot read.
func (ks *Keyspace) databaseRanges() []int {
	all := []int{codec.Visible, codec.Receipts, codec.Resets, codec.Ledgers, codec.Grants, codec.Saved, codec.Reports}
	switch {
	case ks.usesReports.Load():
		return all
	case ks.usesSavedCounts.Load():
		return all[:6]
	case ks.usesGrants.Load():
		return all[:5]
	case ks.usesReceiptsOrHistory.Load():
		return all[:4]
	}
	return all[:1]
}

// hasTable reports whether a database was written since its last flush. The caller holds all locks.
func (ks *Keyspace) hasTable(db int) bool {
	for i := range ks.stripes {
		if ks.stripes[i].tables[db] != nil {
			return true
		}
	}
	return false
}

// markReceiptsOrHistoryUsed must be called before a receipt or a usage history is written.
func (ks *Keyspace) markReceiptsOrHistoryUsed() {
	if !ks.usesReceiptsOrHistory.Load() {
		ks.usesReceiptsOrHistory.Store(true)
	}
}

// markGrantsUsed must run before a grant is written.
func (ks *Keyspace) markGrantsUsed() {
	ks.markReceiptsOrHistoryUsed()
	if !ks.usesGrants.Load() {
		ks.usesGrants.Store(true)
	}
}

// markSavedCountsUsed must run before a saved count is written.
func (ks *Keyspace) markSavedCountsUsed() {
	if !ks.usesSavedCounts.Load() {
		ks.usesSavedCounts.Store(true)
	}
}

// markReportsUsed must run before a report is written.
func (ks *Keyspace) markReportsUsed() {
	if !ks.usesReports.Load() {
		ks.usesReports.Store(true)
	}
}
