package engine

import "sync/atomic"

const (
	microsecondNs = 1000

	// maxUniqueLead bounds how far UniqueNow runs ahead of the clock, ns. More than a million calls a second cannot all
	// have their own microsecond, and a time that ran away would refill the buckets of scripts too fast.
	maxUniqueLead = secondNs
)

// UniqueNow returns Now on the wall clock, or a microsecond after the keyspace's previous result if that is later.
// Scripts use the time as the member of a sorted set, so two that read the same time would count as one request.
//
// The result is at most a second ahead of the latest Now of any caller, and repeats at that bound.
// It steps back only with the wall clock, Reset and Replace.
func (tx *Tx) UniqueNow() int64 {
	s := &tx.shared
	if tx.ks.unique.debugClock.Load() {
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

// SetDebugClock says whether a test has stopped the clock. While the clock is stopped, UniqueNow starts at Now in each
// transaction of an Overlay, so that the test reads the time that it has set.
func (ks *Keyspace) SetDebugClock(stopped bool) { ks.unique.debugClock.Store(stopped) }

// uniqueTimes issues the results of UniqueNow. It counts in the time of decisions, unix ns, so a wall clock that is set
// back does not stall it. It is neither saved nor replicated.
type uniqueTimes struct {
	debugClock atomic.Bool
	issued     atomic.Int64 // the latest result
	clock      atomic.Int64 // the latest time of any caller; a delayed caller's own time would overstate the lead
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

// hasWritesAfter reports whether the stripe may hold a value from a later time than tx has seen, by Now or by UniqueNow.
// Reading that value would make time run backwards for its key. The caller has locked the stripe.
func (st *stripe) hasWritesAfter(tx *Tx) bool {
	first := tx.shared.firstUnique
	return st.latest > tx.now || (first != 0 && st.latestUnique > first)
}
