package engine

import (
	"errors"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Delete removes key, and reports whether it held anything. For a calendar quota, it also removes the saved counts
// and the grants already spent. For a lifetime quota, it removes all grants.
func (tx *Tx) Delete(key []byte) bool {
	var k quota
	k.loadByKey(tx, key)
	hadBalance := k.prepareReset()
	running := k.findCounter(false)
	hadBalance = hadBalance || len(k.findSavedCounts()) > 0
	if running || hadBalance {
		k.finishReset()
		k.findCounter(false)
	}
	tx.clearStrikes()
	if tx.v.Kind == limit.None {
		return hadBalance
	}
	tx.markReset(key)
	tx.b.remove(tx, key)
	return true
}

// ErrResetBilled is the error of ResetLimit for a quota whose usage is billed.
var ErrResetBilled = errors.New("the policy is a billed quota, and a reset would give its allowance away again: add units with GRANT")

// ResetLimit forgets the usage and the ban of a key under p, and reports whether it had either. Leases stay, because
// their work still runs. Errors: ErrResetBilled, ErrOOM, ErrTooLarge.
func (tx *Tx) ResetLimit(p *Policy, key []byte) (bool, error) {
	switch {
	case tx.isBilled(p):
		return false, ErrResetBilled
	case p.Kind == limit.KindLeases:
		return tx.Unban(key)
	}
	return tx.Delete(key), nil
}

// DeleteAll removes keys atomically, so that no checkpoint or journal has only some of the deletions. It returns
// the number of keys that held anything.
func (tx *Tx) DeleteAll(keys [][]byte) (n int64) {
	if len(keys) > 1 && tx.locksKeyByKey() {
		keys = tx.lockTogether(keys)
		defer tx.unlockTogether()
	}
	for _, key := range keys {
		if tx.Delete(key) {
			n++
		}
	}
	return n
}

// FlushDB removes all keys of the selected database. If they hold usage of calendar quotas, it stores a gap.
func (tx *Tx) FlushDB() { tx.flushDatabases(int(tx.db), int(tx.db)) }

// FlushAll removes all keys of all databases.
func (tx *Tx) FlushAll() { tx.flushDatabases(0, Databases-1) }

// flushDatabases atomically empties the databases from first to last, including their receipts, histories and
// grants.
func (tx *Tx) flushDatabases(first, last int) {
	GapsOf(tx).addFlushGaps(first, last) // store the gaps first, so that a crash cannot persist the flush without them
	tx.b.flushDatabases(tx, first, last)
}

// flushDBRange empties the databases from first to last. The caller holds all locks.
func (ks *Keyspace) flushDBRange(first, last int) {
	for db := first; db <= last; db++ {
		space := codec.SpaceOf(uint8(db))
		for i := range ks.stripes {
			st := &ks.stripes[i]
			if t := st.tables[db]; t != nil {
				// A checkpoint in progress may still read the table. This is safe, because Close only credits the
				// memory budget.
				t.Close()
				if !space.Has(codec.Accounting) {
					st.expired += t.Swept()
				}
				st.ended += t.Ended()
				st.tables[db] = nil
			}
			if st.strikes != nil {
				st.strikes[db].Reset()
			}
		}
		ks.flushed[db] = true
		switch {
		case space.Has(codec.Evictable):
			ks.receipts.resetDB(db)
		case space.Base == codec.Reports:
			ks.reports.resetDB(db)
			ks.dropReportIndexes(uint8(db) - codec.Reports)
		case space.Base == codec.Overrides:
			for i := range ks.addressOverrides {
				ks.addressOverrides[i].all.Store(0)
				ks.addressOverrides[i].blocks.Store(0)
			}
		}
	}
	ks.limitConflicts.Reset()
}

// flushSpaces empties all databases of the spaces that begin at baseDBs. The caller holds all locks.
func (ks *Keyspace) flushSpaces(baseDBs ...uint8) {
	for _, base := range baseDBs {
		ks.flushDBRange(int(base), int(base+codec.SpaceOf(base).Size-1))
	}
}

// Reset removes all keys and policies, and clears the latest decision time and the statistics. The log of recent
// denials is kept until BeginRefusals.
func (ks *Keyspace) Reset() {
	ks.editing.Lock()
	ks.setPolicies(new(policy.Set))
	ks.editing.Unlock()
	ks.lockAll()
	defer ks.unlockAll()
	ks.resetKeys()
	if ks.journal != nil {
		ks.appendToJournal([]byte{byte(codec.EntryReset)})
	}
}

// resetKeys is Reset without the policies. The caller holds all locks.
func (ks *Keyspace) resetKeys() {
	ks.flushSpaces(codec.Visible, codec.Overrides)
	if ks.usesReceiptsOrHistory.Swap(false) {
		ks.flushSpaces(codec.Receipts, codec.Resets, codec.Ledgers)
	}
	if ks.usesGrants.Swap(false) {
		ks.flushSpaces(codec.Grants)
	}
	if ks.usesSavedCounts.Swap(false) {
		ks.flushSpaces(codec.Saved)
	}
	if ks.usesReports.Swap(false) {
		ks.flushSpaces(codec.Reports)
	}
	for db := range codec.TotalDatabases { // the kinds without a flag, such as gaps
		if ks.hasTable(db) { // skip unused databases, because older releases cannot read the record of their flush
			ks.flushDBRange(db, db)
		}
	}
	ks.receipts.until.Store(0)
	ks.latest.Store(0)
	ks.unique.reset()
	ks.forgotten.Store(0)
	ks.conflictCount.Store(0)
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.latest, st.allowed, st.denied, st.expired, st.ended, st.deletedCounts = 0, 0, 0, 0, 0, PolicyCounts{}
		st.latestUnique = 0
		st.topKeys.Reset()
		clear(st.counts)
	}
}
