package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Delete removes key, which is then as new, and reports whether it held anything. The grants that a calendar quota has
// spent go with its usage and its saved counts, and under a lifetime quota all of them.
func (tx *Tx) Delete(key []byte) bool {
	var k quota
	k.openByName(tx, key)
	hadBalance := k.prepareReset()
	running := k.findCounter(false)
	hadBalance = hadBalance || len(k.findSaved()) > 0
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

// DeleteAll removes keys in one step, so that no Cut or Journal has only some of the deletions. It returns how many
// held anything.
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
func (tx *Tx) FlushDB() { tx.flush(int(tx.db), int(tx.db)) }

// FlushAll removes all keys of all databases.
func (tx *Tx) FlushAll() { tx.flush(0, Databases-1) }

// flush replaces the tables of the databases from first to last, with their receipts, ledgers and grants, at one instant.
func (tx *Tx) flush(first, last int) {
	GapsOf(tx).addFlush(first, last) // first, so that no crash leaves the flush without them
	tx.b.flushDatabases(tx, first, last)
}

// flush empties the databases from first to last. The caller holds all locks.
func (ks *Keyspace) flush(first, last int) {
	for db := first; db <= last; db++ {
		for i := range ks.stripes {
			st := &ks.stripes[i]
			if t := st.tables[db]; t != nil {
				// A cut in progress still reads the table. Close only returns its memory to the budget.
				t.Close()
				if db <= codec.Overrides {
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
		if db >= codec.Receipts && db < codec.Ledgers {
			ks.receipts.flush(db)
		}
	}
	ks.disputes.Reset()
	for i := 0; first <= codec.Overrides && last >= codec.Overrides && i < len(ks.addressOverrides); i++ {
		ks.addressOverrides[i].all.Store(0)
		ks.addressOverrides[i].blocks.Store(0)
	}
}

// Reset empties everything, policies too, and forgets the latest time and all counts. Refusals stay until
// BeginRefusals.
func (ks *Keyspace) Reset() {
	ks.editing.Lock()
	ks.setPolicies(new(policy.Set))
	ks.editing.Unlock()
	ks.lockAll()
	defer ks.unlockAll()
	ks.resetKeys()
	if ks.journal != nil {
		ks.emit([]byte{byte(codec.EntryReset)})
	}
}

// resetKeys is Reset without the policies. The caller holds all locks.
func (ks *Keyspace) resetKeys() {
	ks.flush(0, codec.Overrides)
	if ks.accounts.Swap(false) {
		ks.flush(codec.Receipts, codec.Grants-1)
	}
	if ks.granted.Swap(false) {
		ks.flush(codec.Grants, codec.Gaps-1)
	}
	if ks.saved.Swap(false) {
		ks.flush(codec.Saved, codec.Spaces-1)
	}
	for db := codec.Gaps; db < codec.Saved; db++ {
		if ks.hasTable(db) { // older programs cannot read the flush
			ks.flush(db, db)
		}
	}
	ks.receipts.until.Store(0)
	ks.latest.Store(0)
	ks.unique.reset()
	ks.forgotten.Store(0)
	ks.disagreed.Store(0)
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.latest, st.allowed, st.refused, st.expired, st.ended, st.gone = 0, 0, 0, 0, 0, PolicyCounts{}
		st.latestUnique = 0
		st.watch.Reset()
		clear(st.counts)
	}
}
