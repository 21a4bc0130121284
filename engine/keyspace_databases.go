package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
)

// newTable makes the table of one database in one stripe.
func (ks *Keyspace) newTable(db uint8) *table.Table {
	o := table.Options{Budget: ks.budget, Track: ks.track, Hash: ks.hash, SparesReserve: isLedgers(int(db)) || isSaved(int(db))}
	if db == codec.Overrides {
		o.Count, o.CountObject = ks.countAddressOverride, ks.countAddressBlock
	}
	if db > codec.Overrides && db < codec.Gaps {
		ks.useAccounts()
	}
	if isGrants(int(db)) {
		ks.useGrants()
	}
	if isSaved(int(db)) {
		ks.useSavedCounts()
	}
	if db >= codec.Receipts && db < codec.Ledgers {
		ks.receipts.watch(db, &o)
	}
	t := table.New(o)
	if ks.patching {
		t.TrackPatches()
	}
	return t
}

func isReceipts(db int) bool { return db >= codec.Receipts && db < codec.Resets }

func isLedgers(db int) bool { return db >= codec.Ledgers && db < codec.Grants }

func isGrants(db int) bool { return db >= codec.Grants && db < codec.Gaps }

func isSaved(db int) bool { return db >= codec.Saved }

// databaseRanges returns the first database of each range that may be in use: that of clients, and the hidden ones
// that go with it. The others must not even be flushed, because older programs cannot read their numbers.
func (ks *Keyspace) databaseRanges() []int {
	all := []int{0, codec.Receipts, codec.Resets, codec.Ledgers, codec.Grants, codec.Saved}
	switch {
	case ks.saved.Load():
		return all
	case ks.granted.Load():
		return all[:5]
	case ks.accounts.Load():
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

// useAccounts must run before a receipt or a ledger is written.
func (ks *Keyspace) useAccounts() {
	if !ks.accounts.Load() {
		ks.accounts.Store(true)
	}
}

// useGrants must run before a grant is written.
func (ks *Keyspace) useGrants() {
	ks.useAccounts()
	if !ks.granted.Load() {
		ks.granted.Store(true)
	}
}

// useSavedCounts must run before a saved count is written.
func (ks *Keyspace) useSavedCounts() {
	if !ks.saved.Load() {
		ks.saved.Store(true)
	}
}
