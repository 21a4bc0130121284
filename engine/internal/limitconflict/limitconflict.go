// Package limitconflict detects counters whose callers keep sending different inline limits.
//
// A counter is converted to the limit of each request, so that an edit applies at once. If two limits alternate,
// the counter refills at the pace of the shorter window but admits up to the larger limit. To prevent this, the
// limit with the longer window is held (pinned) once it has been replaced several times. It then stays on the
// counter for as long as callers keep sending it. Requests with a shorter window must then pass both that counter
// and a second counter, which this package keeps.
//
// Nothing here is stored or replicated, so a conflict must be detected again after a restart or failover.
package limitconflict

import (
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

const (
	// replacementsBeforeHold is how many times a limit must be replaced before it is pinned to its counter. Each
	// replacement must follow the previous one within two of the limit's windows. A few changes are legitimate: the
	// test vectors replace one key's limit up to three times.
	replacementsBeforeHold = 8

	initialHold  = 60_000_000_000 // how long a limit stays pinned after its last request, in ns; capped at the limit's window
	stripes      = 64
	maxPerStripe = 256 // conflicts per stripe, about 200 bytes each
)

// Table tracks the limit conflicts of a keyspace. The zero value is ready, and safe for concurrent use. Keys are
// passed as hashes that clients cannot predict, and times are unix ns.
type Table struct {
	until   atomic.Int64 // when the last hold in any stripe expires
	stripes [stripes]stripe
}

type stripe struct {
	until     atomic.Int64 // when this stripe's last hold expires; after that, Sent skips the lock
	mu        sync.Mutex
	conflicts map[conflictKey]conflict
}

// conflictKey identifies a conflict by the key's hash and the limit with the longer window.
type conflictKey struct {
	key    uint64
	longer limit.Params
}

type conflict struct {
	replaced int         // how often the longer limit was replaced, up to replacementsBeforeHold
	hold     int64       // how long the limit stays pinned, in ns; doubles, up to its window, if it is replaced again
	seen     int64       // when the longer limit was last sent or replaced
	shorter  limit.Value // second counter, for the requests with a shorter window
}

// Window returns how long a bucket or window limit takes to refill completely, in ns.
func Window(k limit.Kind, p limit.Params) int64 {
	if k <= limit.KindLeak {
		return limit.BucketLimitOf(p).FillNs()
	}
	return view.Period(p)
}

// Holding reports whether any counter may have a pinned limit at time now.
func (t *Table) Holding(now int64) bool { return t.until.Load() > now }

// Sent records a request with limit p. If p is pinned to the key's counter, it stays pinned for longer.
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

// Shorten is called before a request with a shorter window replaces a counter's limit. The parameter longer is the
// counter's current limit. The results are:
//
//	holds  the current limit is pinned, and must not be replaced
//	again  the current limit is pinned, or was also replaced recently
//
// If peek is set, nothing is recorded, and both results only report whether the limit is pinned.
func (t *Table) Shorten(key uint64, k limit.Kind, longer limit.Params, peek bool, now int64) (holds, again bool) {
	s, id, window := &t.stripes[key%stripes], conflictKey{key, longer}, Window(k, longer)
	s.mu.Lock()
	defer s.mu.Unlock()
	c, found := s.conflicts[id]
	holds = c.hold > 0 && now-c.seen < c.hold
	if holds || peek {
		return holds, holds
	}
	// Remember a conflict for two windows: a sliding window counts usage for two periods, and the conflict must
	// survive a hold that lasted a whole window.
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

// Decide checks q against the conflict's second counter, which counts the requests with a shorter window. The
// parameter longer is the pinned limit. A sliding log is approximated by a sliding window, which needs no memory
// per request.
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
	r, store, _ := q.Decide(&c.shorter, nil, now) // only logs and leases use the change argument or return errors
	if store && found {
		s.conflicts[id] = c
	}
	return r
}

// Reset forgets all conflicts.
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

// storeConflict stores c, marked as seen at now. The caller must hold s.mu.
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

// evictIfFull prepares the map for a new conflict. If the stripe is full, it samples four conflicts and evicts the
// least recently seen.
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
