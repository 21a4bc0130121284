package engine

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/slot"
)

// Tx is a transaction: reads, writes and decisions at one time, on keys of the selected database. Begin makes
// one, and BeginInto reuses one without allocating. One goroutine uses it, and End releases its locks.
//
// A Tx reads and writes through a backing. The direct backing locks the stripe of the current key and writes
// at once, which is enough for commands on single keys. For several keys it locks all their stripes. The other
// backing is an Overlay, which keeps changes until others have agreed on them.
type Tx struct {
	b           backing
	overlay     *Overlay // b, if that is an Overlay; else nil. Only the files tx*.go may use this field
	ks          *Keyspace
	now         int64
	clockOffset int64 // of the wall clock, ns: see SetAhead
	db          uint8

	foundDB      uint8 // the database of the key that was found last: see checkCursor
	levelsBehind uint8 // of FormatLevel: see BeginRead

	byPolicy bool // the policy counts the decision

	probe     probeState      // see Probe
	preparing bool            // see Prepare
	owns      *slot.Ownership // see Confine

	// v is the last value that was found. It is here and not on a stack because a pointer to it is passed
	// through an interface, so it would be allocated.
	v      limit.Value
	change limit.Change // the change to an object; here for the same reason

	direct     directBacking
	locked     lockedKeys
	scratchMem *scratch // nil until it is needed
	extra      extraHeadroom
	shared     sharedCounters

	unevicted int64 // bytes: see deferEviction
}

// Begin starts a transaction on database 0 at time now, unix ns within 0 … limit.MaxTime, or at the latest
// time if that is later.
func (ks *Keyspace) Begin(now int64) *Tx {
	tx := new(Tx)
	ks.BeginInto(tx, now)
	return tx
}

// BeginRead is Begin for a read in a shard at that format level, which must reply as the shard's oldest node does.
func (ks *Keyspace) BeginRead(now int64, level int) *Tx {
	tx := ks.Begin(now)
	tx.levelsBehind = uint8(FormatLevel - level)
	return tx
}

// BeginInto is Begin, but uses the caller's memory. A Tx must not be copied.
func (ks *Keyspace) BeginInto(tx *Tx, now int64) {
	tx.ks = ks
	tx.direct.ks = ks
	tx.direct.pending.decided, tx.direct.pending.emitted = 0, 0
	tx.b = &tx.direct
	tx.overlay = nil
	tx.db = 0
	tx.now, tx.clockOffset = min(max(now, ks.latest.Load()), limit.MaxTime), ks.clockOffset.Load()
}

// Now is the time of the transaction. Reading or deciding on a key advances it if another transaction has
// decided at a later time, except between consecutive calls on one Redis value.
func (tx *Tx) Now() int64 { return tx.now }

// CatchUp advances Now as the next key would, so that a TTL counts from its command and not from the start of a
// pipeline. On an Overlay it does nothing.
func (tx *Tx) CatchUp() {
	if tx.locksKeyByKey() {
		tx.now = max(tx.now, tx.ks.latest.Load())
	}
}

// Select changes the database: 0 to Databases-1.
func (tx *Tx) Select(db uint8) { tx.db = db }

// End releases the locks. The Tx can still be used, and then locks again.
func (tx *Tx) End() {
	tx.b.releaseLocks()
	if tx.unevicted > 0 && tx.locksKeyByKey() {
		tx.evictReceipts(0)
	}
}

// eachStripe calls f with all stripes, one after the other.
func (tx *Tx) eachStripe(f func(*stripe)) {
	tx.shared.walks++
	tx.End()
	for i := range tx.ks.stripes {
		if st := tx.b.lockStripe(i); st != nil {
			f(st)
			tx.b.unlockStripe(st)
		}
	}
}

// dropExpired removes from tx.v what has expired at the time of the transaction.
func (tx *Tx) dropExpired() {
	switch v := &tx.v; {
	case v.Expiry() <= tx.now:
		*v = limit.Value{}
	case v.Ban <= tx.now:
		v.Ban = 0
	}
}

// storeCounter writes the result of a decision: tx.v, or for an object the change in tx.change. If nothing is left,
// it removes the key.
func (tx *Tx) storeCounter(key []byte, k limit.Kind, p limit.Params) error {
	v, c := &tx.v, &tx.change
	switch {
	case k == limit.KindLog && c.Log.Cost == 0 && v.Log().Len() == c.Log.Drop+c.Log.Pop && v.Ban == 0,
		!k.HasObject() && v.Expiry() <= tx.now:
		tx.b.remove(tx, key)
		return nil
	case !k.HasObject():
		return tx.b.put(tx, key)
	}
	return tx.changeObject(key, k, p)
}

// changeObject applies tx.change to the object of a value of kind k, or makes one. The key must not hold
// another kind.
func (tx *Tx) changeObject(key []byte, k limit.Kind, p limit.Params) error {
	err := tx.b.changeObject(tx, key, k, p, &tx.change)
	tx.change.Lease.ID, tx.change.Data = nil, nil // they belong to the caller
	tx.change.Whole = false                       // otherwise the next change to leases would replace the earlier ones
	return err
}
