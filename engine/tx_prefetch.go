package engine

import (
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/table"
)

// MaxAhead is the maximum number of keys that Ahead prefetches. More would not be faster, because a CPU can have
// only about ten cache misses outstanding.
const MaxAhead = 8

// prefetchGroup holds the keys that Ahead has prefetched, and their locks.
type prefetchGroup struct {
	keys    [MaxAhead][]byte
	hashes  [MaxAhead]uint64
	stripes [MaxAhead]*stripe // the stripe of each key; all are locked
	n       int               // number of keys
	next    int               // index of the first unused key

	locked    [MaxAhead]*stripe
	lockCount int // number of stripes in the locked array; positive if n > 0

	sink uint64 // sum of the prefetched words, so that the compiler does not eliminate the loads
}

// Ahead prefetches the keys that the next calls will use, in this order, in the selected database. Each call uses
// one key, and keys may be skipped. Ahead returns how many keys it has accepted: at least one and, in a direct
// transaction, at most MaxAhead.
//
// A decision on a cold key spends most of its time on three consecutive cache misses. Ahead overlaps the misses of
// several keys: it locks their stripes, and fetches the first cache line for every key and then the second.
//
// The locks are held until End, or until a lookup matches none of the remaining keys. They are taken in any order,
// so to avoid deadlock Ahead waits only for the first lock, and stops at a later key whose lock is busy.
func (tx *Tx) Ahead(keys [][]byte) int {
	if !tx.locksKeyByKey() {
		return len(keys) // prefetching does not help other backings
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

// usePrefetched looks for key among the remaining prefetched keys, and on a hit sets d.st and d.hash. A prefetch
// must be active. On a miss it releases the prefetch locks, except the lock for the last key looked up, because a
// command may have read that key and not yet written it.
func (d *directBacking) usePrefetched(key []byte) bool {
	a := &d.prefetch
	for a.next < a.n {
		i := a.next
		a.next++
		// Compare addresses rather than contents: the caller passes the same slice that it gave to Ahead.
		if k := a.keys[i]; len(k) == len(key) && unsafe.SliceData(k) == unsafe.SliceData(key) {
			d.hash, d.st = a.hashes[i], a.stripes[i]
			return true
		}
	}
	d.unlockPrefetched(d.st)
	return false
}

// reusePrefetchedKey steps back by one prefetched key, so that the next lookup can match the same key again.
func (tx *Tx) reusePrefetchedKey() {
	if a := &tx.direct.prefetch; a.lockCount > 0 {
		a.next--
	}
}

// endPrefetch releases the locks taken by Ahead, except the lock for the last key looked up.
func (tx *Tx) endPrefetch() {
	if d := &tx.direct; d.prefetch.lockCount > 0 {
		d.unlockPrefetched(d.st)
	}
}

// unlockPrefetched ends the prefetch and unlocks all its stripes except keep, which may be nil.
func (d *directBacking) unlockPrefetched(keep *stripe) {
	d.flushJournal()
	a := &d.prefetch
	for _, st := range a.locked[:a.lockCount] {
		if st != keep {
			st.mu.Unlock()
		}
	}
	clear(a.keys[:a.n]) // do not retain the caller's slices
	a.n, a.next, a.lockCount = 0, 0, 0
	d.st = keep
}
