package engine

import (
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// A key is known if a history, an override, a grant or a saved count is stored under its own name. Its counter expires with each
// period, but it is no new key then: it has room for its counter and its history above the memory limit. Those records
// bound the known keys, and a flood gets none while the memory is full. The override of a network makes only the key of
// that name known, because its addresses are countless.
//
// The backings ask only after a write has found no memory, so other writes pay nothing for this.

// overdraft is the memory that the counters of known keys have taken above the limit.
type overdraft struct {
	bytes atomic.Int64 // the sum of the stripes
	limit atomic.Int64 // see SetMemoryCap
}

// stripeOverdraft is the share of one stripe, under its lock.
type stripeOverdraft struct{ counters, bytes int64 }

// SetMemoryCap says how many bytes of keys the process can hold at all; 0: unknown. From there on, a key with a history,
// an override or a grant gets ErrOOM like a new one, because a process that is killed limits no key.
func (ks *Keyspace) SetMemoryCap(bytes int64) { ks.overdraft.limit.Store(bytes) }

// knownKeyDBs returns the databases whose records make a key of db known.
func knownKeyDBs(db uint8) [4]uint8 {
	return [...]uint8{codec.Ledgers + db, codec.Overrides, codec.Grants + db, codec.Saved + db}
}

// bypassesMemoryLimit reports whether the key that was found last may store a value of kind k whatever the memory limit.
func (tx *Tx) bypassesMemoryLimit(key []byte, k limit.Kind) bool {
	if tx.db >= Databases || k == limit.KindNumber || k == limit.KindData {
		return false
	}
	return !tx.ks.isAtMemoryCap() && tx.b.isKnownKey(tx, key) && !hasBug(bugNoKnownKeys)
}

func (ks *Keyspace) isAtMemoryCap() bool {
	maxBytes := ks.overdraft.limit.Load()
	return maxBytes > 0 && ks.budget.Used() >= maxBytes
}

func (d *directBacking) isKnownKey(tx *Tx, key []byte) bool {
	return d.st.isKnownKey(tx.db, d.hash, key, tx.now)
}

func (o *Overlay) isKnownKey(tx *Tx, key []byte) bool {
	for _, db := range knownKeyDBs(tx.db) {
		if at := o.keys.find(o.hash, db, key); at >= 0 && o.entries[at].v.Expiry() > tx.now {
			return true
		}
	}
	st := o.lockStripe(o.ks.stripeIndexOf(o.hash))
	if st == nil {
		return false // the transaction runs again
	}
	defer o.unlockStripe(st)
	return st.isKnownKey(tx.db, o.hash, key, tx.now)
}

// isKnownKey looks at the committed records. The stripe is locked.
func (st *stripe) isKnownKey(db uint8, hash uint64, key []byte, now int64) bool {
	var v limit.Value
	for _, in := range knownKeyDBs(db) {
		if t := st.tables[in]; t != nil && t.Get(hash, key, &v) != table.NoRef && v.Expiry() > now {
			return true
		}
	}
	return false
}

// trackOverdraft adds a record to the overdraft if its key is known and the memory is full. Followers count too, since
// they may become leader. Counters that expire are not subtracted, so the count stops at one for each known key.
func (st *stripe) trackOverdraft(ks *Keyspace, db uint8, hash uint64, key []byte, now int64) {
	if db >= Databases || ks.budget.Fits(1, 0) || !st.isKnownKey(db, hash, key, now) {
		return
	}
	var known int64
	for in, t := range &st.tables {
		if t != nil && (isHistoryDB(in) || isSavedCountDB(in) || isPolicyOwnedDB(uint8(in))) {
			known += int64(t.Len())
		}
	}
	if st.overdraft.counters < known {
		bytes := int64(recordBytes + len(key))
		st.overdraft.counters++
		st.overdraft.bytes += bytes
		ks.overdraft.bytes.Add(bytes)
	}
}

// clearOverdraft forgets the stripe's overdraft once the keys are within the limit again.
func (st *stripe) clearOverdraft(ks *Keyspace) {
	if st.overdraft.bytes > 0 && ks.budget.Fits(1, 0) {
		ks.overdraft.bytes.Add(-st.overdraft.bytes)
		st.overdraft = stripeOverdraft{}
	}
}

// mayUseFreeSlot reports whether a new key that is not known may take a free slot of a page. Not during an overdraft:
// a flood would fill each page that was allocated for a known key, and so every one of them would cost a whole page.
func (tx *Tx) mayUseFreeSlot() bool {
	return tx.db >= Databases || tx.ks.overdraft.bytes.Load() == 0 || tx.ks.budget.Fits(1, tx.memoryHeadroom(false))
}
