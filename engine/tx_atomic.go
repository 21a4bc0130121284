package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Atomic runs f as an isolated transaction on any number of keys: it uses one timestamp, its result is as if no
// other decision ran in between, and other transactions see all of its changes or none. If f returns false, nothing
// changes. Atomic returns the result of f.
//
// Atomic uses optimistic concurrency control. It runs f without locks, validates the values that f read, and runs f
// again on a conflict. After a few conflicts it locks the keys first, so that hot keys cannot starve it. It also
// locks if f has read a limit.Object or counted a denial towards a ban. Because it may run more than once, f must
// have no side effects outside the transaction: only its last run counts, and earlier runs may see inconsistent
// data.
//
// If f calls Scan, Count or RandomKey, it runs again with all stripes locked. Top, PolicyStats and ScanUsage are not
// isolated, and do not see f's writes. o is only reusable working memory. It must not be in use, and the caller must
// not have another open transaction.
func (ks *Keyspace) Atomic(o *Overlay, now int64, f func(*Tx) bool) (kept bool) {
	defer o.unlockStripes() // release the locks even if f panics
	o.wanted, o.mustRetry = o.wanted[:0], false
	for try := 1; ; try++ {
		o.access = accessOptimistic
		if try > optimisticTries+2 {
			o.requireAllStripes() // f probably uses different keys in each attempt, so lock everything
		}
		if o.mustRetry || try > optimisticTries {
			o.lockWantedStripes()
		}
		o.readSet, o.mustRetry = o.readSet[:0], false
		kept = f(o.Begin(now))
		if o.commit(kept) {
			o.unlockStripes()
			if kept {
				o.RunAfter()
			}
			return kept
		}
		o.unlockStripes()
	}
}

// Exclusive reports whether this transaction blocks others, because it holds locks or runs in a batch that all
// requests wait for. Long-running work should check it periodically, and finish soon if it is true.
func (tx *Tx) Exclusive() bool {
	return tx.overlay == nil || tx.overlay.access != accessOptimistic
}

// inAtomic reports whether Atomic runs the transaction, and so may run it again.
func (tx *Tx) inAtomic() bool { return tx.overlay != nil && tx.overlay.access != accessExclusive }

// optimisticTries is the number of attempts that Atomic makes without locks before it locks the transaction's keys.
const optimisticTries = 4

// access is the concurrency control mode of an overlay.
type access uint8

const (
	accessExclusive  access = iota // no concurrent writers: only Apply changes the keyspace
	accessOptimistic               // concurrent writers are allowed, so commit validates the read set
	accessLocked                   // the overlay holds the locks of the stripes that it uses
)

// isolation is the part of an overlay that Atomic uses.
type isolation struct {
	access        access
	wanted        stripeSet // stripes used by any attempt so far
	lockedStripes stripeSet // the stripes held in mode accessLocked
	readSet       []readEntry
	mustRetry     bool        // this attempt lacked a lock that it needed, so Atomic must retry
	base          *policy.Set // the committed policy set that the overlay's edits are based on

	effect codec.RawEffect // reused memory
	bytes  []byte
}

// readEntry is a key in the read set, with the value that was read.
type readEntry struct {
	hash uint64
	key  []byte
	db   uint8
	v    limit.Value
}

// lockWantedStripes locks every stripe that the transaction has used so far. unlockStripes releases them.
func (o *Overlay) lockWantedStripes() {
	o.lockedStripes = append(o.lockedStripes[:0], o.wanted...)
	o.ks.lockStripes(o.lockedStripes)
	o.access = accessLocked
}

func (o *Overlay) unlockStripes() {
	if o.access == accessLocked {
		o.ks.unlockStripes(o.lockedStripes)
	}
	o.access = accessExclusive
}

// requireStripe records that the transaction uses stripe n. If this attempt runs under locks and has not locked n,
// it schedules a retry and returns false.
func (o *Overlay) requireStripe(n int) bool {
	if o.access == accessExclusive {
		return true
	}
	o.wanted.add(n)
	if o.access == accessLocked && !o.lockedStripes.has(n) {
		o.mustRetry = true
		return false
	}
	return true
}

// requireAllStripes calls requireStripe for every stripe.
func (o *Overlay) requireAllStripes() {
	for n := range o.ks.stripes {
		o.requireStripe(n)
	}
}

func (o *Overlay) lockStripe(n int) *stripe {
	if !o.requireStripe(n) {
		return nil
	}
	st := &o.ks.stripes[n]
	if o.access != accessLocked {
		st.mu.Lock()
	}
	return st
}

func (o *Overlay) unlockStripe(st *stripe) {
	if o.access != accessLocked {
		st.mu.Unlock()
	}
}

// keepLockIfObject keeps the stripe of the transaction's first key locked if that key holds an Object. Reads do not
// copy objects, so the object must not change until the transaction ends. Keeping the lock saves a retry in the
// common case of a single key.
func (o *Overlay) keepLockIfObject(tx *Tx) {
	if o.access == accessOptimistic && tx.v.Object != nil && len(o.entries) == 0 && len(o.wanted) == 1 {
		o.lockedStripes = append(o.lockedStripes[:0], o.wanted...)
		o.access = accessLocked
		tx.now = max(tx.now, o.ks.Latest()) // as if the transaction had begun now
	}
}

// maxReadSet is the maximum number of read-only keys in the read set. Beyond it, Atomic retries under locks, which
// needs no read set.
const maxReadSet = 1 << 17

// addToReadSet records tx.v, so that commit can validate it and the key is read only once.
func (o *Overlay) addToReadSet(tx *Tx, key []byte) {
	if tx.v.Object != nil {
		// Objects are modified in place and cannot be validated later, so retry under locks.
		tx.v, o.mustRetry = limit.Value{}, true
		return
	}
	if len(o.readSet)-o.written >= maxReadSet {
		o.mustRetry = true
		return
	}
	tx.dropExpired()
	o.addEntry(tx, key)
	o.entries[o.at].v = tx.v
	o.readSet = append(o.readSet, readEntry{o.hash, o.keys.key(o.at), tx.db, tx.v})
}

// commit applies the changes, unless keep is false. It returns false if f must run again.
func (o *Overlay) commit(keep bool) bool {
	if o.mustRetry {
		return false
	}
	if o.access == accessOptimistic {
		o.lockWantedStripes()
		if !o.validateReadSet() {
			return false
		}
	}
	if !keep {
		o.journalWriteSet(false)
		return true
	}
	ks := o.ks
	if len(o.lockedStripes) == len(ks.stripes) && slices.ContainsFunc(ks.databaseRanges(), o.isFlushIncomplete) {
		return false // retry: the first receipt or grant was written after f's flush, and must be flushed too
	}
	if !ks.budget.Fits(o.grow, o.headroom) {
		return false // retry: concurrent writes have used up the memory
	}
	if o.edited != nil {
		if !ks.editing.TryLock() {
			return false // retry to avoid deadlock: the lock's holder may be waiting for our stripes
		}
		defer ks.editing.Unlock()
		if ks.policies.Load() != o.base {
			return false
		}
	}
	o.journalWriteSet(true)
	if o.edited != nil {
		old, next := o.base, o.edited
		ks.setPoliciesLocked(next)
		o.edited = nil
		o.after = append(o.after, func() { ks.startReapingOrphans(old, next) }) // after the locks are released
	}
	o.applyWrites()
	o.AddCounts()
	return true
}

// validateReadSet reports whether everything that was read is still the same.
func (o *Overlay) validateReadSet() bool {
	tx := &o.tx
	for i := range o.readSet {
		s := &o.readSet[i]
		tx.v = limit.Value{}
		if t := o.ks.stripeOf(s.hash).tables[s.db]; t != nil {
			if t.Get(s.hash, s.key, &tx.v) == table.NoRef && t.LastDelete() > tx.now {
				return false // the key may have been deleted after the transaction's timestamp
			}
			tx.dropExpired()
		}
		if tx.v != s.v {
			return false
		}
	}
	return true
}

// applyWrites writes the changes. All their stripes are locked.
func (o *Overlay) applyWrites() {
	if o.flushed != ([codec.TotalDatabases]bool{}) { // checking for any flush first is far cheaper than the loop
		for db, f := range o.flushed {
			if f {
				o.ks.flushDBRange(db, db)
			}
		}
	}
	e := &o.effect
	for i := range o.entries {
		h := &o.entries[i]
		if !h.written {
			continue
		}
		change := e.Change
		*e = codec.RawEffect{} // assign field by field, because a composite literal would be built on the stack and copied
		e.Op, e.Db, e.Key, e.Change = codec.EffectValue, o.keys.db(i), o.keys.key(i), change
		e.V = h.v
		o.tx.noteWrite(e.Db, e.Key, h.v.Kind)
		var err error
		switch {
		case h.v.Kind == limit.None:
			e.Op = codec.EffectDelete
			o.tx.noteIfBilled(e.Db, e.Key, limit.KindCalendar) // the entry does not record its kind, so assume a counter
		case h.v.Kind == limit.KindData:
			// Apply the deltas, as a replica would, instead of storing the overlay's copy.
			e.Op, e.V, e.Anew, e.Changes, e.Count = codec.EffectObject, limit.Value{Kind: limit.KindData}, h.replaces, h.delta, h.changes
		case h.v.Object != nil:
			clear(o.limits)
			w := codec.EffectWriter{Dst: o.bytes[:0], Now: o.tx.now, Limits: o.limits}
			w.Value(e.Db, e.Key, &h.v, h.replaces, h.changes, h.delta)
			o.bytes = w.Dst
			_, err = (&codec.EffectReader{B: w.Dst, Now: o.tx.now}).Next(e)
		}
		if err == nil {
			hash := o.keys.hash(i)
			st := o.ks.stripeOf(hash)
			st.latestUnique = max(st.latestUnique, o.tx.shared.lastUnique)
			err = st.apply(o.ks, hash, o.tx.now, e)
		}
		if err != nil {
			panic(err) // unreachable: the data was just encoded, so it cannot be corrupt
		}
	}
}

// isFlushIncomplete reports whether a database was flushed but its hidden counterpart was not. baseDB selects the
// kind of hidden database, such as codec.Grants.
func (o *Overlay) isFlushIncomplete(baseDB int) bool {
	return !slices.Equal(o.flushed[:Databases], o.flushed[baseDB:baseDB+Databases])
}
