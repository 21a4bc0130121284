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
	defer o.leave() // also if f panics
	o.wanted, o.again = o.wanted[:0], false
	for try := 1; ; try++ {
		o.access = watched
		if try > optimisticTries+2 {
			o.needAll() // f uses different keys in each run
		}
		if o.again || try > optimisticTries {
			o.enter()
		}
		o.seen, o.again = o.seen[:0], false
		kept = f(o.Begin(now))
		if o.commit(kept) {
			o.leave()
			if kept {
				o.RunAfter()
			}
			return kept
		}
		o.leave()
	}
}

// Exclusive reports whether others wait for this transaction, because it has locked its keys, or because all
// wait for its batch. Long work should check it from time to time, and end soon if it is true.
func (tx *Tx) Exclusive() bool {
	return tx.overlay == nil || tx.overlay.access != watched
}

// inAtomic reports whether Atomic runs the transaction, and so may run it again.
func (tx *Tx) inAtomic() bool { return tx.overlay != nil && tx.overlay.access != alone }

// optimisticTries is how often f runs without locks before Atomic locks its keys.
const optimisticTries = 4

// access says who else may change the keyspace while an overlay is in use.
type access uint8

const (
	alone   access = iota // nobody: only Apply changes it
	watched               // everybody, so commit compares what was read
	locked                // nobody, in the stripes that are locked
)

// isolation is the part of an overlay that Atomic uses.
type isolation struct {
	access access
	wanted stripeSet // stripes that any run has used
	mine   stripeSet // locked stripes, while access is locked
	seen   []seen
	again  bool        // this run lacked a lock, so f must run again
	base   *policy.Set // the policies from which the overlay's own were made

	effect codec.RawEffect // reused memory
	bytes  []byte
}

// seen is a value that was read.
type seen struct {
	hash uint64
	key  []byte
	db   uint8
	v    limit.Value
}

// enter locks all wanted stripes, and leave releases them.
func (o *Overlay) enter() {
	o.mine = append(o.mine[:0], o.wanted...)
	o.ks.lockStripes(o.mine)
	o.access = locked
}

func (o *Overlay) leave() {
	if o.access == locked {
		o.ks.unlockStripes(o.mine)
	}
	o.access = alone
}

// need records that the transaction uses a stripe. It returns false if this run needs its lock and does not
// have it.
func (o *Overlay) need(n int) bool {
	if o.access == alone {
		return true
	}
	o.wanted.add(n)
	if o.access == locked && !o.mine.has(n) {
		o.again = true
		return false
	}
	return true
}

// needAll is need for all stripes.
func (o *Overlay) needAll() {
	for n := range o.ks.stripes {
		o.need(n)
	}
}

func (o *Overlay) lock(n int) *stripe {
	if !o.need(n) {
		return nil
	}
	st := &o.ks.stripes[n]
	if o.access != locked {
		st.mu.Lock()
	}
	return st
}

func (o *Overlay) unlock(st *stripe) {
	if o.access != locked {
		st.mu.Unlock()
	}
}

// keepLock keeps the stripe of the transaction's first key locked, if that key holds an Object. Objects are
// not copied, so nobody may change it until the end. Most transactions use one key, and then need no second
// run.
func (o *Overlay) keepLock(tx *Tx) {
	if o.access == watched && tx.v.Object != nil && len(o.held) == 0 && len(o.wanted) == 1 {
		o.mine = append(o.mine[:0], o.wanted...)
		o.access = locked
		tx.now = max(tx.now, o.ks.Latest()) // as if it had begun now
	}
}

// maxSeen bounds the memory for keys that are only read. With more, f runs again under locks, where nothing
// has to be remembered.
const maxSeen = 1 << 17

// remember keeps a value that was read, so that commit can compare it and the key is read only once.
func (o *Overlay) remember(tx *Tx, key []byte) {
	if tx.v.Object != nil {
		// The table will change this Object itself, so comparing it later is impossible.
		tx.v, o.again = limit.Value{}, true
		return
	}
	if len(o.seen)-o.written >= maxSeen {
		o.again = true
		return
	}
	tx.dropExpired()
	o.add(tx, key)
	o.held[o.at].v = tx.v
	o.seen = append(o.seen, seen{o.hash, o.keys.key(o.at), tx.db, tx.v})
}

// commit applies the changes, unless keep is false. It returns false if f must run again.
func (o *Overlay) commit(keep bool) bool {
	if o.again {
		return false
	}
	if o.access == watched {
		o.enter()
		if !o.unchanged() {
			return false
		}
	}
	if !keep {
		o.journal(false)
		return true
	}
	ks := o.ks
	if len(o.mine) == len(ks.stripes) && slices.ContainsFunc(ks.databaseRanges(), o.missedInFlush) {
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
	o.journal(true)
	if o.edited != nil {
		old, next := o.base, o.edited
		ks.replacePolicies(next)
		o.edited = nil
		o.after = append(o.after, func() { ks.dropOverrides(old, next) }) // after the locks are released
	}
	o.apply()
	o.AddCounts()
	return true
}

// unchanged reports whether everything that was read is still the same.
func (o *Overlay) unchanged() bool {
	tx := &o.tx
	for i := range o.seen {
		s := &o.seen[i]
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

// apply writes the changes. All their stripes are locked.
func (o *Overlay) apply() {
	if o.flushed != ([codec.Spaces]bool{}) { // far cheaper than the loop
		for db, f := range o.flushed {
			if f {
				o.ks.flush(db, db)
			}
		}
	}
	e := &o.effect
	for i := range o.held {
		h := &o.held[i]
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
			e.Op, e.V, e.Anew, e.Changes, e.Count = codec.EffectObject, limit.Value{Kind: limit.KindData}, h.anew, h.done, h.changes
		case h.v.Object != nil:
			clear(o.limits)
			w := codec.EffectWriter{Dst: o.bytes[:0], Now: o.tx.now, Limits: o.limits}
			w.Value(e.Db, e.Key, &h.v, h.anew, h.changes, h.done)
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

// missedInFlush reports whether a database was flushed without its counterpart in the range that begins at first.
func (o *Overlay) missedInFlush(first int) bool {
	return !slices.Equal(o.flushed[:Databases], o.flushed[first:first+Databases])
}
