package engine

import (
	"slices"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// A key is "known" if a usage history, an override, a grant or a saved count is stored under its name. Its counter
// expires with each period, but the key is not then treated as new: it may store its counter and history above the
// memory limit. This is bounded, because a flood of new keys cannot create such records while memory is full. A
// network override makes only the key with the network's exact name known, not the network's countless addresses.
//
// Whether a key is known is checked only when memory is full, so ordinary writes pay nothing for this.

// overdraft tracks the memory that the counters of known keys (see isKnownKey) use above the memory limit.
type overdraft struct {
	bytes atomic.Int64 // total over all stripes
	limit atomic.Int64 // see SetMemoryCap
}

// stripeOverdraft is one stripe's part of the overdraft. The stripe's lock protects it.
type stripeOverdraft struct{ counters, bytes int64 }

// SetMemoryCap sets the hard limit on the bytes of keys that the process can hold; 0 means unknown. At the cap,
// even a key with a history, an override or a grant gets ErrOOM like a new key, because running out of memory would
// kill the process and stop all limiting.
func (ks *Keyspace) SetMemoryCap(bytes int64) { ks.overdraft.limit.Store(bytes) }

// knownKeyDBs returns the hidden databases in which a record makes a key of db "known", and so exempt from the
// memory limit.
func knownKeyDBs(db uint8) [4]uint8 {
	return [...]uint8{codec.Ledgers + db, codec.Overrides, codec.Grants + db, codec.Saved + db}
}

// bypassesMemoryLimit reports whether the last key looked up may store a value of kind k regardless of the memory
// limit.
func (tx *Tx) bypassesMemoryLimit(key []byte, k limit.Kind) bool {
	if codec.IsHidden(tx.db) || k == limit.KindNumber || k == limit.KindData {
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
		return false // the result is unused, because Atomic will retry the transaction
	}
	defer o.unlockStripe(st)
	return st.isKnownKey(tx.db, o.hash, key, tx.now)
}

// isKnownKey reports whether the key has a committed history, override, grant or saved count. The caller must hold
// the stripe's lock.
func (st *stripe) isKnownKey(db uint8, hash uint64, key []byte, now int64) bool {
	var v limit.Value
	for _, in := range knownKeyDBs(db) {
		if t := st.tables[in]; t != nil && t.Get(hash, key, &v) != table.NoRef && v.Expiry() > now {
			return true
		}
	}
	return false
}

// trackOverdraft adds a new record to the overdraft if memory is full and the key is known (see isKnownKey).
// Followers track this too, since they may become leader. Expired counters are not subtracted, so the count is
// capped at the number of records that make keys known.
func (st *stripe) trackOverdraft(ks *Keyspace, db uint8, hash uint64, key []byte, now int64) {
	if codec.IsHidden(db) || ks.budget.Fits(1, 0) || !st.isKnownKey(db, hash, key, now) {
		return
	}
	var known int64
	baseDBs := knownKeyDBs(0)
	for in, t := range &st.tables {
		if t != nil && slices.Contains(baseDBs[:], codec.SpaceOf(uint8(in)).Base) {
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

// clearOverdraft resets st.overdraft if memory use is below the limit again.
func (st *stripe) clearOverdraft(ks *Keyspace) {
	if st.overdraft.bytes > 0 && ks.budget.Fits(1, 0) {
		ks.overdraft.bytes.Add(-st.overdraft.bytes)
		st.overdraft = stripeOverdraft{}
	}
}

// mayUseFreeSlot reports whether an ordinary new key may take a free slot in an allocated page. This is forbidden
// while known keys (see isKnownKey) hold memory above the limit. Otherwise a flood of new keys would fill each page
// allocated for a known key, and every known key would cost a whole page.
func (tx *Tx) mayUseFreeSlot() bool {
	return codec.IsHidden(tx.db) || tx.ks.overdraft.bytes.Load() == 0 || tx.ks.budget.Fits(1, tx.memoryHeadroom(false))
}
