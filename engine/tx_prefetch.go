package engine

import (
	"bytes"
	"math/bits"
	"unsafe"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/table"
)

// A decision on a cold key spends most of its time on consecutive cache misses. Callers that know their next keys
// therefore prefetch them in groups, so that the misses of several keys overlap.

// prefetchGroup holds the locks under which a group of records is prefetched. It takes them in any order, and so it
// never waits for one.
type prefetchGroup struct {
	locked [maxStripes / 64]uint64 // a bit for each stripe
	sink   uint64                  // sum of the prefetched words, so that the compiler does not eliminate the loads
}

func (g *prefetchGroup) hasLocked(n int) bool { return g.locked[n/64]&(1<<(n%64)) != 0 }

func (g *prefetchGroup) markLocked(n int) { g.locked[n/64] |= 1 << (n % 64) }

// aim points a probe at a record, and locks the record's stripe. It returns that stripe, or nil if it is busy.
func (g *prefetchGroup) aim(ks *Keyspace, p *table.Probe, db uint8, hash uint64) *stripe {
	n := ks.stripeIndexOf(hash)
	st := &ks.stripes[n]
	if !g.hasLocked(n) {
		if !st.mu.TryLock() {
			return nil
		}
		g.markLocked(n)
	}
	p.Table, p.Hash = st.tables[db], hash
	return st
}

func (g *prefetchGroup) load(probes []table.Probe) { g.sink += table.Prefetch(probes) }

// unlock unlocks all stripes of the group except keep, which may be nil.
func (g *prefetchGroup) unlock(ks *Keyspace, keep *stripe) {
	for first := 0; first < len(ks.stripes); first += 64 {
		word := &g.locked[first/64]
		for left := *word; left != 0; left &= left - 1 {
			if st := &ks.stripes[first+bits.TrailingZeros64(left)]; st != keep {
				st.mu.Unlock()
			}
		}
		*word = 0
	}
}

// Upcoming names the records of a request that Decide or LimitAll will soon get: see Tx.Prefetch.
type Upcoming struct {
	Key []byte
	ID  []byte // nil if the request has no receipt
	DB  uint8

	named   bool // Prefetch has set the receipt's name
	receipt receipt.Name
}

// MaxUpcoming is the number of requests that Prefetch loads at a time.
const MaxUpcoming = table.MaxProbes / 2

// Prefetch loads the counters and receipts of upcoming requests into the CPU cache. Unlike Ahead, it is only a hint:
// it skips busy stripes, keeps no lock, and works on an Overlay too. It changes no result.
func (tx *Tx) Prefetch(upcoming []Upcoming) {
	if len(upcoming) == 0 || (len(upcoming) == 1 && upcoming[0].ID == nil) {
		return // nothing could overlap
	}
	var group prefetchGroup
	for len(upcoming) > 0 {
		some := upcoming[:min(len(upcoming), MaxUpcoming)]
		upcoming = upcoming[len(some):]
		for i := range some { // before any stripe is locked, because this takes as long as the prefetch
			if u := &some[i]; u.ID != nil {
				u.receipt, u.named = receipt.NameOf(u.Key, u.ID), true
			}
		}
		var probes [table.MaxProbes]table.Probe
		n := 0
		for i := range some {
			u := &some[i]
			group.aim(tx.ks, &probes[n], u.DB, tx.ks.hash(u.Key))
			n++
			if u.ID != nil {
				group.aim(tx.ks, &probes[n], u.DB+codec.Receipts, tx.ks.hash(u.receipt.Key()))
				n++
			}
		}
		group.load(probes[:n])
		group.unlock(tx.ks, nil)
	}
	tx.direct.prefetch.sink += group.sink
}

// receiptName returns the name of r's receipt. Prefetch may have computed that cryptographic hash already.
func (r *Request) receiptName() receipt.Name {
	key := r.Key
	if r.Caller != nil {
		key = r.Caller
	}
	if u := r.Prefetched; u != nil && u.named && bytes.Equal(u.Key, key) && bytes.Equal(u.ID, r.ID) {
		return u.receipt
	}
	return receipt.NameOf(key, r.ID)
}

// MaxAhead is the maximum number of keys that Ahead prefetches. Their stripes stay locked while they are decided.
const MaxAhead = 8

// keysAhead holds the keys that Ahead has prefetched, and their locks.
type keysAhead struct {
	keys    [MaxAhead][]byte
	hashes  [MaxAhead]uint64
	stripes [MaxAhead]*stripe // the stripe of each key; all are locked
	n       int               // number of keys
	next    int               // index of the first unused key

	prefetchGroup
}

// Ahead prefetches the keys that the next calls will use, in this order, in the selected database. Each call uses
// one key, and keys may be skipped. Ahead returns how many keys it has accepted: at least one and, in a direct
// transaction, at most MaxAhead.
//
// The keys' locks are held until End, or until a lookup matches none of the remaining keys. To avoid deadlock, Ahead
// waits only for the first lock, and stops at a later key whose lock is busy.
func (tx *Tx) Ahead(keys [][]byte) int {
	if !tx.locksKeyByKey() {
		return len(keys) // other backings cannot keep the locks
	}
	d := &tx.direct
	d.releaseLocks()
	a := &d.prefetch
	var probes [MaxAhead]table.Probe
	for i, key := range keys[:min(len(keys), MaxAhead)] {
		hash := d.ks.hash(key)
		if i == 0 {
			d.ks.stripeOf(hash).mu.Lock()
			a.markLocked(d.ks.stripeIndexOf(hash))
		}
		st := a.aim(d.ks, &probes[i], tx.db, hash)
		if st == nil {
			break
		}
		a.keys[i], a.hashes[i], a.stripes[i] = key, hash, st
		a.n = i + 1
	}
	a.load(probes[:a.n])
	return a.n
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
	if a := &tx.direct.prefetch; a.n > 0 {
		a.next--
	}
}

// endPrefetch releases the locks taken by Ahead, except the lock for the last key looked up.
func (tx *Tx) endPrefetch() {
	if d := &tx.direct; d.prefetch.n > 0 {
		d.unlockPrefetched(d.st)
	}
}

// unlockPrefetched ends the prefetch and unlocks all its stripes except keep, which may be nil.
func (d *directBacking) unlockPrefetched(keep *stripe) {
	d.flushJournal()
	a := &d.prefetch
	a.unlock(d.ks, keep)
	clear(a.keys[:a.n]) // do not retain the caller's slices
	a.n, a.next = 0, 0
	d.st = keep
}
