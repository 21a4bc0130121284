package engine

import "sync/atomic"

const (
	microsecondNs = 1000

	// maxUniqueLead is how far UniqueNow may run ahead of the clock, in ns. Above a million calls per second,
	// unique microseconds would drift ahead without bound, and token buckets implemented in scripts would refill
	// too fast.
	maxUniqueLead = secondNs
)

// UniqueNow returns Now as wall-clock time, but at least a microsecond after the previous result in this keyspace.
// Scripts use timestamps as members of sorted sets, so two requests with the same timestamp would count as one.
//
// The result is at most a second ahead of the latest Now of any caller; at that limit, values repeat. It moves
// backwards only if the wall clock does, or after Reset or Replace.
func (tx *Tx) UniqueNow() int64 {
	s := &tx.shared
	if tx.ks.debugStep.Load() > 0 {
		now := tx.Wall(tx.now) + s.ticks*microsecondNs
		s.ticks++
		return now
	}
	s.lastUnique = tx.ks.unique.nextTime(tx.now)
	if s.firstUnique == 0 {
		s.firstUnique = s.lastUnique
	}
	return tx.Wall(s.lastUnique)
}

// uniqueTimes generates the timestamps for UniqueNow. It works in monotonic decision time (unix ns), so setting the
// wall clock back does not stall it. It is neither persisted nor replicated.
type uniqueTimes struct {
	issued atomic.Int64 // the latest timestamp returned by nextTime
	clock  atomic.Int64 // latest time of any caller; maxUniqueLead is measured from here, since a caller's own time may be stale
}

func (u *uniqueTimes) nextTime(now int64) int64 {
	storeMax(&u.clock, now)
	for {
		issued := u.issued.Load()
		next := max(now, issued+microsecondNs)
		if next > u.clock.Load()+maxUniqueLead {
			return max(now, issued)
		}
		if u.issued.CompareAndSwap(issued, next) {
			return next
		}
	}
}

func (u *uniqueTimes) reset() {
	u.issued.Store(0)
	u.clock.Store(0)
}

// hasWritesAfter reports whether the stripe may hold a value written later than tx's Now or its first UniqueNow.
// Reading such a value would make time run backwards for its key. The caller must hold the stripe's lock.
func (st *stripe) hasWritesAfter(tx *Tx) bool {
	first := tx.shared.firstUnique
	return st.latest > tx.now || (first != 0 && st.latestUnique > first)
}
