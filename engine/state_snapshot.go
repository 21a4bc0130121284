package engine

import (
	"errors"
	"math"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/statehash"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// ErrFrozen is returned by Freeze if another snapshot is open.
var ErrFrozen = errors.New("engine: another snapshot of the keyspace is already open")

// Per lock acquisition, a snapshot reads frozenStep slots, or fewer once frozenBytes are encoded. That takes some 5
// µs. Only a large value, such as a sliding log, takes longer.
const (
	frozenStep  = 128
	frozenBytes = 16 << 10
)

// Frozen is a copy-on-write snapshot of all keys at one instant. Decisions continue meanwhile, and the first change
// to a key saves its old value for the snapshot. A single goroutine uses the snapshot, and must Close it or read it
// to the end. Until then, the saved values take memory, and no other snapshot can be opened.
type Frozen struct {
	ks       *Keyspace
	latest   int64
	policies *policy.Set // nil once Append has written them
	owners   *policy.Set // the snapshot's policies, kept to detect orphaned records
	tables   []stripeTable
	at       int // index of the next table to read
	closed   bool
	encodeStats
}

// Freeze opens a snapshot. It locks all stripes for a few microseconds, and returns ErrFrozen if a snapshot is
// already open. The snapshot may contain part of a concurrent Apply, so a caller that needs consistency must not
// run both at once.
func (ks *Keyspace) Freeze() (*Frozen, error) {
	if !ks.snapshotOpen.CompareAndSwap(false, true) {
		return nil, ErrFrozen
	}
	f := &Frozen{ks: ks, tables: make([]stripeTable, 0, len(ks.stripes))}
	ks.lockAll()
	defer ks.unlockAll()
	f.latest, f.policies = ks.Latest(), ks.policies.Load()
	f.owners = f.policies
	for i := range ks.stripes {
		st := &ks.stripes[i]
		for db, t := range st.tables {
			if t != nil && t.Len() > 0 {
				t.Freeze(f.latest)
				f.tables = append(f.tables, stripeTable{st, t, uint8(db)})
			}
		}
	}
	return f, nil
}

// Latest returns the time of the latest decision before the snapshot, in unix ns. The snapshot omits keys that had
// expired by then.
func (f *Frozen) Latest() int64 { return f.latest }

// Append appends the snapshot's encoded keys to dst, like a Dump, until dst is max bytes long; one large value may
// exceed max. At the end it closes the snapshot and returns false.
func (f *Frozen) Append(dst []byte, max int) (out []byte, more bool) {
	if f.policies != nil {
		dst, f.policies = f.n.Policies(dst, f.policies), nil
	}
	more = f.walk(max,
		func() int { return len(dst) },
		func(db uint8, key []byte, v *limit.Value) { dst = f.n.Put(dst, db, key, v) },
		func(db uint8, key, value []byte) { dst = f.n.Saved(dst, db, key, value) },
	)
	return dst, more
}

// walk passes keys to put or saved until size() reaches max bytes, and reports whether keys remain.
func (f *Frozen) walk(max int, size func() int, put func(db uint8, key []byte, v *limit.Value), saved func(db uint8, key, value []byte)) (more bool) {
	scratch := new(data.Value) // for isOrphan: the snapshot omits orphaned records, because nodes free them at different times
	for f.at < len(f.tables) {
		if size() >= max {
			return true
		}
		p := &f.tables[f.at]
		policyOwned := codec.SpaceOf(p.db).Has(codec.PolicyOwned)
		var large codec.Large
		showPut := func(key []byte, v *limit.Value) {
			if !(policyOwned && isOrphan(f.owners, key, v, scratch)) && !large.Take(key, v) {
				put(p.db, key, v)
			}
		}
		showSaved := func(key, value []byte) {
			if policyOwned {
				if v, _, err := limit.DecodeValue(value); err == nil && isOrphan(f.owners, key, &v, scratch) {
					return
				}
			}
			saved(p.db, key, value)
		}
		p.st.mu.Lock()
		end := min(max, size()+frozenBytes)
		more := true
		for i := 0; i < frozenStep && more && size() < end && large == nil; i++ {
			more = p.t.FrozenSome(1, showPut, showSaved)
		}
		p.st.mu.Unlock()
		for i := range large {
			put(p.db, large[i].Key, &large[i].Value)
		}
		if !more {
			f.tables[f.at] = stripeTable{} // a flushed table can now be collected
			f.at++
		}
	}
	f.Close()
	return false
}

// Close ends the snapshot. If the snapshot was not read to the end, Close skips through the remaining keys, locking
// a stripe for a few microseconds at a time. Close is idempotent.
func (f *Frozen) Close() {
	if f.closed {
		return
	}
	f.closed = true
	// Visit the remaining records, because all snapshot flags within a table must be equal before the next
	// snapshot.
	for ; f.at < len(f.tables); f.at++ {
		p := &f.tables[f.at]
		for more := true; more; {
			p.st.mu.Lock()
			more = p.t.FrozenSome(frozenStep, nil, nil)
			p.st.mu.Unlock()
		}
		f.tables[f.at] = stripeTable{}
	}
	f.ks.snapshotOpen.Store(false)
}

// Hash reads the rest of the snapshot and returns a hash of its keys and values, the policies and Latest. Equal
// states have the same hash on every machine, regardless of how they were reached. The hash detects accidental
// divergence, but is not cryptographic.
func (f *Frozen) Hash() uint64 {
	sum, hashed, buf := uint64(0), 0, []byte(nil)
	take := func(db uint8, key, value []byte) {
		f.n.Keys++
		sum += statehash.Of(db, key, value)
		hashed += len(key) + len(value)
	}
	if f.policies != nil {
		f.policies.All(func(op uint8, body []byte) { sum += statehash.Of(op<<4, body, nil) }) // op<<4 takes the place of a database number
	}
	f.walk(math.MaxInt,
		func() int { return hashed },
		func(db uint8, key []byte, v *limit.Value) {
			buf = limit.AppendValue(buf[:0], v)
			take(db, key, buf)
		},
		take,
	)
	return statehash.Mix(sum ^ statehash.Mix(uint64(f.latest)) ^ uint64(f.n.Keys))
}
