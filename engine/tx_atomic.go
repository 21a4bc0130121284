package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Atomic runs f on several keys as if it were one command: everything happens at one time, nobody decides in
// between, and others see all changes or none. If f returns false, nothing changes. Atomic returns the result
// of f.
//
// f runs without locks. After that, Atomic compares what f has read. If somebody has changed it, f runs
// again. After a few runs, Atomic locks the keys first, so that busy keys cannot hold it up forever. It also
// does that if f has read a limit.Object or counted a refusal towards a ban. So f must do nothing except use
// the transaction: only its last run counts, and earlier runs may have seen keys of different instants.
//
// Scan, Count, Top and PolicyStats do not show what f has written, and take all locks. The overlay is only
// memory that the caller provides. It must not be in use, and the caller must not have another open
// transaction.
func (ks *Keyspace) Atomic(o *Overlay, now int64, f func(*Tx) bool) (kept bool) {
	defer o.unlockStripes() // also if f panics
	o.wanted, o.mustRetry = o.wanted[:0], false
	for try := 1; ; try++ {
		o.access = accessOptimistic
		if try > optimisticTries+2 {
			o.requireAllStripes() // f uses different keys in each run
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

// Exclusive reports whether others wait for this transaction, because it has locked its keys, or because all
// wait for its batch. Long work should check it from time to time, and end soon if it is true.
func (tx *Tx) Exclusive() bool {
	return tx.overlay == nil || tx.overlay.access != accessOptimistic
}

// inAtomic reports whether Atomic runs the transaction, and so may run it again.
func (tx *Tx) inAtomic() bool { return tx.overlay != nil && tx.overlay.access != accessExclusive }

// optimisticTries is how often f runs without locks before Atomic locks its keys.
const optimisticTries = 4

// access says who else may change the keyspace while an overlay is in use.
type access uint8

const (
	accessExclusive  access = iota // nobody: only Apply changes it
	accessOptimistic               // everybody, so commit compares what was read
	accessLocked                   // nobody, in the stripes that are locked
)

// isolation is the part of an overlay that Atomic uses.
type isolation struct {
	access        access
	wanted        stripeSet // stripes that any run has used
	lockedStripes stripeSet // locked stripes, while access is locked
	readSet       []readEntry
	mustRetry     bool        // this run lacked a lock, so f must run again
	base          *policy.Set // the policies from which the overlay's own were made

	effect codec.RawEffect // reused memory
	bytes  []byte
}

// readEntry is a value that was read.
type readEntry struct {
	hash uint64
	key  []byte
	db   uint8
	v    limit.Value
}

// lockWantedStripes locks all wanted stripes, and leave releases them.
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

// requireStripe records that the transaction uses a stripe. It returns false if this run needs its lock and does not
// have it.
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

// requireAllStripes is need for all stripes.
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

// keepLockIfObject keeps the stripe of the transaction's first key locked, if that key holds an Object. Objects are
// not copied, so nobody may change it until the end. Most transactions use one key, and then need no second
// run.
func (o *Overlay) keepLockIfObject(tx *Tx) {
	if o.access == accessOptimistic && tx.v.Object != nil && len(o.entries) == 0 && len(o.wanted) == 1 {
		o.lockedStripes = append(o.lockedStripes[:0], o.wanted...)
		o.access = accessLocked
		tx.now = max(tx.now, o.ks.Latest()) // as if it had begun now
	}
}

// maxReadSet bounds the memory for keys that are only read. With more, f runs again under locks, where nothing
// has to be remembered.
const maxReadSet = 1 << 17

// addToReadSet keeps a value that was read, so that commit can compare it and the key is read only once.
func (o *Overlay) addToReadSet(tx *Tx, key []byte) {
	if tx.v.Object != nil {
		// The table will change this Object itself, so comparing it later is impossible.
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
	if len(o.lockedStripes) == len(ks.stripes) && slices.ContainsFunc(ks.databaseRanges(), o.flushMissedRange) {
		return false // the first receipt or grant came after the flush, and must go too
	}
	if !ks.budget.Fits(o.grow, o.headroom) {
		return false // others have taken the memory
	}
	if o.edited != nil {
		if !ks.editing.TryLock() {
			return false // whoever holds this lock may be waiting for our stripes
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
				return false // it may have existed at the time of the transaction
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
	if o.flushed != ([codec.Spaces]bool{}) { // far cheaper than the loop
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
		*e = codec.RawEffect{} // a literal with values would be built on the stack and copied
		e.Op, e.Db, e.Key, e.Change = codec.EffectValue, o.keys.db(i), o.keys.key(i), change
		e.V = h.v
		var err error
		switch {
		case h.v.Kind == limit.None:
			e.Op = codec.EffectDelete
		case h.v.Kind == limit.KindData:
			// Apply the changes and not the copy, as on another node.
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
			panic(err) // it was encoded just now, so it is not damaged
		}
	}
}

// flushMissedRange reports whether a database was flushed without its counterpart in the range that begins at first.
func (o *Overlay) flushMissedRange(baseDB int) bool {
	return !slices.Equal(o.flushed[:Databases], o.flushed[baseDB:baseDB+Databases])
}
