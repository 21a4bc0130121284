package engine

import (
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/table"
)

// MaxAhead is how many keys Ahead accepts. More would not be faster, because a processor waits for about ten
// cache lines at a time.
const MaxAhead = 8

// prefetchGroup has the keys that Ahead has announced.
type prefetchGroup struct {
	keys    [MaxAhead][]byte
	hashes  [MaxAhead]uint64
	stripes [MaxAhead]*stripe // the stripe of each key; all are locked
	n       int               // number of keys
	next    int               // the first one that is not used yet

	locked    [MaxAhead]*stripe
	lockCount int // number of locks; above 0 while n is

	sink uint64 // the sum of what was read, so that the compiler keeps the reads
}

// Ahead announces the keys of the next calls, in this order, in the selected database. Each call uses one
// key; some may be left out. It returns how many keys it has accepted, at least one and at most MaxAhead.
//
// A decision on a key that is in no cache mostly waits for memory, three times in a row. If several keys are
// known, these waits can overlap: Ahead locks their stripes, fetches the first line of each, and then the
// second. The decisions then find everything in the cache.
//
// The locks are held until all these keys were used, or until End. They are taken in any order, so only the
// first one may wait. A key whose lock is taken ends the group.
func (tx *Tx) Ahead(keys [][]byte) int {
	if !tx.locksKeyByKey() {
		return len(keys) // it does not help other backings
	}
	d := &tx.direct
	d.releaseLocks()
	a := &d.prefetch
	keys = keys[:min(len(keys), MaxAhead)]
	var probes [MaxAhead]table.Probe
	for i, key := range keys {
		hash := d.ks.hash(key)
		st := d.ks.stripeOf(hash)
		if !a.hasLocked(st) {
			if i == 0 {
				st.mu.Lock()
			} else if !st.mu.TryLock() {
				break
			}
			a.locked[a.lockCount] = st
			a.lockCount++
		}
		a.keys[i], a.hashes[i], a.stripes[i] = key, hash, st
		probes[i] = table.Probe{Table: st.tables[tx.db], Hash: hash}
		a.n = i + 1
	}
	a.sink += table.Prefetch(probes[:a.n])
	return a.n
}

func (a *prefetchGroup) hasLocked(st *stripe) bool {
	for _, l := range a.locked[:a.lockCount] {
		if l == st {
			return true
		}
	}
	return false
}

// usePrefetched looks for a key among the announced ones, of which there are some, and sets d.st (locked) and d.hash. If it is not there,
// their locks are released, except that of the last key: a command may be between its read and its write.
func (d *directBacking) usePrefetched(key []byte) bool {
	a := &d.prefetch
	for a.next < a.n {
		i := a.next
		a.next++
		// The same bytes at the same address: it is the slice of the caller.
		if k := a.keys[i]; len(k) == len(key) && unsafe.SliceData(k) == unsafe.SliceData(key) {
			d.hash, d.st = a.hashes[i], a.stripes[i]
			return true
		}
	}
	d.unlockPrefetched(d.st)
	return false
}

// reusePrefetchedKey lets the next lookup use the same key of Ahead as the last lookup.
func (tx *Tx) reusePrefetchedKey() {
	if a := &tx.direct.prefetch; a.lockCount > 0 {
		a.next--
	}
}

// endPrefetch releases the locks of Ahead, except the lock of the key that was found last.
func (tx *Tx) endPrefetch() {
	if d := &tx.direct; d.prefetch.lockCount > 0 {
		d.unlockPrefetched(d.st)
	}
}

// unlockPrefetched releases all locks but that of keep, which may be nil.
func (d *directBacking) unlockPrefetched(keep *stripe) {
	d.flushJournal()
	a := &d.prefetch
	for _, st := range a.locked[:a.lockCount] {
		if st != keep {
			st.mu.Unlock()
		}
	}
	clear(a.keys[:a.n]) // they belong to the caller
	a.n, a.next, a.lockCount = 0, 0, 0
	d.st = keep
}
