// Package limitconflict finds counters whose callers keep sending different inline limits.
//
// A counter is converted to the limit of each request, so that an edit applies at once. If callers alternate, it
// refills at the pace of the shorter window and is spent at the size of the larger limit. So after a longer limit has
// been replaced several times, it holds for as long as somebody sends it. Requests with a shorter window then need
// room in the counter and in one of their own, which is kept here.
//
// Nothing here is stored or replicated: after a restart or a failover, a dispute must be found again.
package limitconflict

import (
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

const (
	// replacementsBeforeHold is how often a limit is replaced before it holds, each time within its window of the time before. A
	// caller may change its mind: the test vectors replace one limit of a key up to three times.
	replacementsBeforeHold = 8

	initialHold  = 60_000_000_000 // ns that a limit holds after it was last sent, unless its window is shorter
	stripes      = 64
	maxPerStripe = 256 // disputes, of about 200 bytes each
)

// Table holds the disputes of a keyspace. The zero value is ready, and safe for concurrent use. Keys are given as
// hashes that clients cannot know, and times are unix ns.
type Table struct {
	until   atomic.Int64 // the end of the last hold
	stripes [stripes]stripe
}

type stripe struct {
	until     atomic.Int64 // the end of the last hold, so that the keys of other stripes need no lock
	mu        sync.Mutex
	conflicts map[conflictKey]conflict
}

// conflictKey is a key and the longer of its limits.
type conflictKey struct {
	key    uint64
	longer limit.Params
}

type conflict struct {
	replaced int         // times, up to patience
	hold     int64       // ns; it doubles each time that it was too short for a rare caller
	seen     int64       // when the longer limit was last sent or replaced
	shorter  limit.Value // the counter of the requests that it holds against
}

// Window returns the time in which a limit of a bucket or a window refills, ns.
func Window(k limit.Kind, p limit.Params) int64 {
	if k <= limit.KindLeak {
		return limit.BucketLimitOf(p).FillNs()
	}
	return view.Period(p)
}

// Holding reports whether any limit may hold.
func (t *Table) Holding(now int64) bool { return t.until.Load() > now }

// Sent notes a request under a limit. If that holds, it goes on holding.
func (t *Table) Sent(key uint64, p limit.Params, now int64) {
	s := &t.stripes[key%stripes]
	if s.until.Load() <= now {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.conflicts[conflictKey{key, p}]; c.hold > 0 {
		t.storeConflict(s, conflictKey{key, p}, c, now)
	}
}

// Shorten is asked before a request with a shorter window converts a counter that has the limit longer. It reports
// whether that limit holds instead, and whether it has been replaced before. Unless look is set, the request counts.
func (t *Table) Shorten(key uint64, k limit.Kind, longer limit.Params, peek bool, now int64) (holds, again bool) {
	s, id, window := &t.stripes[key%stripes], conflictKey{key, longer}, Window(k, longer)
	s.mu.Lock()
	defer s.mu.Unlock()
	c, found := s.conflicts[id]
	holds = c.hold > 0 && now-c.seen < c.hold
	if holds || peek {
		return holds, holds
	}
	// A sliding window counts for two periods, and a hold that was as long as the window must not be forgotten.
	again = found && (now-c.seen)/2 < window
	if !again {
		c = conflict{}
	}
	c.replaced = min(c.replaced+1, replacementsBeforeHold)
	if c.replaced == replacementsBeforeHold {
		c.hold = min(max(initialHold, 2*min(c.hold, window/2+1)), window)
	}
	if !found {
		s.evictIfFull()
	}
	t.storeConflict(s, id, c, now)
	return false, again
}

// Decide decides a request that longer holds against, on the counter of such requests. A log is counted as a sliding
// window, which needs no memory for each request.
func (t *Table) Decide(key uint64, longer limit.Params, q limit.Request, now int64) limit.Result {
	s, id := &t.stripes[key%stripes], conflictKey{key, longer}
	if q.Kind == limit.KindLog {
		q.Kind = limit.KindSliding
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c, found := s.conflicts[id]
	if c.shorter.Kind != q.Kind {
		c.shorter = limit.Value{}
	}
	r, store, _ := q.Decide(&c.shorter, nil, now) // only logs and leases have changes and errors
	if store && found {
		s.conflicts[id] = c
	}
	return r
}

// Reset forgets all disputes.
func (t *Table) Reset() {
	t.until.Store(0)
	for i := range t.stripes {
		s := &t.stripes[i]
		s.mu.Lock()
		s.conflicts = nil
		s.until.Store(0)
		s.mu.Unlock()
	}
}

// storeConflict stores a dispute as seen now. The stripe is locked.
func (t *Table) storeConflict(s *stripe, id conflictKey, c conflict, now int64) {
	c.seen = max(c.seen, now)
	s.conflicts[id] = c
	if c.hold == 0 {
		return
	}
	until := c.seen + c.hold
	s.until.Store(max(s.until.Load(), until))
	for last := t.until.Load(); last < until && !t.until.CompareAndSwap(last, until); {
		last = t.until.Load()
	}
}

// evictIfFull makes room for another dispute. Of a few at random, it drops the one that was seen longest ago.
func (s *stripe) evictIfFull() {
	if s.conflicts == nil {
		s.conflicts = map[conflictKey]conflict{}
	}
	if len(s.conflicts) < maxPerStripe {
		return
	}
	oldest, seen, n := conflictKey{}, int64(1<<63-1), 0
	for id, c := range s.conflicts {
		if c.seen < seen {
			oldest, seen = id, c.seen
		}
		n++
		if n == 4 {
			break
		}
	}
	delete(s.conflicts, oldest)
}
