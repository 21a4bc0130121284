package engine

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// victimClass orders records by the harm of losing them. A flood of one class never displaces a higher one.
type victimClass uint8

const (
	classExpired     victimClass = iota
	classSettled                 // or cancelled: it only stops a delayed attempt
	classResetMarker             // its floor withholds refunds from counters, but no retry counts twice and no history changes
	classUnbilled                // open, under a policy that is not billed
	classJustSettled             // or cancelled, under a billed policy, for 30 s: it protects a bill, but only if an attempt still arrives
	classBilled                  // open, under a billed policy
)

// evictionRank is the order of eviction. Within a class, receipts go by their expiry. Marks go by their age, because the floor of
// an older one affects fewer requests. So do settled receipts: otherwise, old ones with a long TTL would displace each one
// that was just settled, and whose retries are still under way.
type evictionRank struct {
	class victimClass
	time  int64 // unix ns
}

func (r evictionRank) compare(other evictionRank) int {
	return cmp.Or(cmp.Compare(r.class, other.class), cmp.Compare(r.time, other.time))
}

// victim is only a hint: the record is looked up again.
type victim struct {
	evictionRank
	at   int64  // of the request or the reset; 0 if it has expired
	key  []byte // of a mark; nil for a receipt
	name receipt.Name
	db   uint8

	elsewhere bool // the receipt has that flag
}

func compareVictims(a, b victim) int { return a.compare(b.evictionRank) }

func newMarkerVictim(db uint8, mark int64) victim {
	return victim{evictionRank: evictionRank{classResetMarker, mark}, at: mark, db: db}
}

func newReceiptVictim(db uint8, r *receipt.Receipt, now int64) victim {
	class := classUnbilled
	settled := r.Flags&receipt.Settled != 0
	switch {
	case settled && r.IsBilled() && now < r.At+settledTTL: // a frozen node may hold a copy of a request that was resent
		return victim{evictionRank: evictionRank{classJustSettled, r.At}, at: r.At, db: db}
	case settled:
		return victim{evictionRank: evictionRank{classSettled, r.At}, at: r.At, db: db}
	case hasBug(bugEvictBilled):
		return victim{evictionRank: evictionRank{class, r.At}, at: r.At, db: db}
	case r.IsBilled():
		class = classBilled
	}
	return victim{evictionRank: evictionRank{class, r.Until}, at: r.At, db: db, elsewhere: r.Flags&receipt.Elsewhere != 0}
}

// newVictim ranks a record of a database of receipts or resets, and reports whether it can be a victim.
func newVictim(db uint8, value *limit.Value, now int64) (v victim, ok bool) {
	owner := (db - codec.Receipts) % Databases
	var until int64
	if db >= codec.Resets {
		mark := view.MarkOf(value)
		until = mark.Until
		v = newMarkerVictim(owner, mark.At)
		ok = !v.isCurrentMarker(now)
	} else if value.Kind == limit.KindReceipt {
		r := receipt.Of(value)
		v, until, ok = newReceiptVictim(owner, &r, now), r.Until, true
	}
	if until <= now {
		v.evictionRank, v.at = evictionRank{class: classExpired}, 0
	}
	return v, ok
}

// isCurrentMarker reports a mark of this instant. It cannot be evicted, because it orders the requests that follow in it.
func (v *victim) isCurrentMarker(now int64) bool { return v.class == classResetMarker && v.at >= now }

// A search for victims reads whole stripes until it has seen victimSample records, and keeps the first sixteenth in
// the order of eviction. Stripes are chosen by a hash, so they are a fair sample.
const (
	victimSample  = 1 << 15
	victimShare   = 16
	victimListTTL = secondNs // then they are searched again, because others have expired since
)

// evictionQueue are the next records to evict.
type evictionQueue struct {
	mu     sync.Mutex // taken before the lock of a stripe
	list   []victim   // of the last search; the next one last
	found  int64      // when, unix ns
	stripe int        // where the next search begins

	// unscannedClass is the lowest class that the last search has seen, if it has left out some stripes. They probably have
	// more of it. Otherwise it is the highest class.
	unscannedClass victimClass

	recent recentVictims

	lastOpen atomic.Int64 // when an open receipt was last evicted, unix ns of the wall clock
}

// next searches only if search is set, and then clears it. No stripe may be locked.
func (s *evictionQueue) next(tx *Tx, search *bool) (v victim, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if *search && s.needsRefill(tx.now) {
		*search = false
		s.refill(tx)
	}
	last := len(s.list) - 1
	listed := evictionRank{classBilled, math.MaxInt64}
	if last >= 0 {
		listed = s.list[last].evictionRank
	}
	for v, ok = s.recent.popIfBelow(listed); ok; v, ok = s.recent.popIfBelow(listed) {
		if !v.isCurrentMarker(tx.now) {
			return v, true
		}
		if !tx.receiptsFarOverLimit() { // a later request evicts it
			s.recent.add(v)
			return victim{}, false
		}
	}
	if last < 0 {
		return victim{}, false
	}
	v, s.list[last], s.list = s.list[last], victim{}, s.list[:last]
	return v, true
}

// needsRefill reports whether the list is used up or old, or would give up a bill that other stripes can probably spare.
func (s *evictionQueue) needsRefill(now int64) bool {
	if len(s.list) == 0 || now-s.found > victimListTTL {
		return true
	}
	nextIsBilled := s.list[len(s.list)-1].class == classBilled
	return nextIsBilled && s.unscannedClass < classBilled && !s.recent.hasBelow(evictionRank{class: classBilled})
}

func (s *evictionQueue) refill(tx *Tx) {
	ks := tx.ks
	records := int(ks.receipts.recordCount(codec.Receipts) + ks.receipts.recordCount(codec.Resets))
	want := max(min(records, victimSample), records/len(ks.stripes))/victimShare + 1
	worst := evictionRank{classBilled, math.MaxInt64}
	keepBest := func() {
		slices.SortFunc(s.list, compareVictims)
		if len(s.list) >= want {
			clear(s.list[want:])
			s.list, worst = s.list[:want], s.list[want-1].evictionRank
		}
	}
	seen, db := 0, uint8(0)
	visit := func(key []byte, value *limit.Value) {
		v, ok := newVictim(db, value, tx.now)
		seen++
		if !ok || v.compare(worst) >= 0 || !tx.mayEvict(db, key) || tx.hasPendingCopy(db, key) {
			return
		}
		if db >= codec.Resets {
			v.key = bytes.Clone(key)
		} else {
			copy(v.name.Key(), key)
		}
		s.list = append(s.list, v)
	}
	s.list, s.found = s.list[:0], tx.now
	stripes := 0
	for ; stripes < len(ks.stripes) && seen < victimSample; stripes++ {
		s.stripe = (s.stripe + 1) % len(ks.stripes)
		st := &ks.stripes[s.stripe]
		st.mu.Lock()
		for db = codec.Receipts; db < codec.Ledgers; db++ {
			for cursor, done := uint64(0), false; !done && st.tables[db] != nil; st.mu.Lock() {
				cursor, done = st.tables[db].Scan(cursor, scanStep, visit)
				st.mu.Unlock()
				if len(s.list) >= 2*want {
					keepBest()
				}
			}
		}
		st.mu.Unlock()
	}
	keepBest()
	s.unscannedClass = classBilled
	if stripes < len(ks.stripes) && len(s.list) > 0 {
		s.unscannedClass = s.list[0].class
	}
	slices.Reverse(s.list)
}

// maxRecentVictims bounds recentVictims. At that size, the half that would be evicted last is forgotten.
const maxRecentVictims = 2 * victimSample / victimShare

// recentVictims are the records that were written near the bound. A search misses those that come after it or are not
// committed yet, so without them a flood would use up the list, down to the billed receipts in it. With them, a new
// record displaces nothing that ranks above itself.
type recentVictims struct {
	mu   sync.Mutex // no other lock is taken under it
	heap []victim   // a binary min-heap; container/heap would allocate each element
}

func (r *recentVictims) add(v victim) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.heap) == maxRecentVictims {
		slices.SortFunc(r.heap, compareVictims) // a sorted slice is a heap
		r.heap = slices.Delete(r.heap, maxRecentVictims/2, maxRecentVictims)
	}
	r.heap = append(r.heap, v)
	h := r.heap
	for i := len(h) - 1; i > 0 && h[i].compare(h[(i-1)/2].evictionRank) < 0; i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

func (r *recentVictims) hasBelow(bound evictionRank) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.heap) > 0 && r.heap[0].compare(bound) < 0
}

// popIfBelow removes the first victim, if that ranks below bound.
func (r *recentVictims) popIfBelow(bound evictionRank) (v victim, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h, last := r.heap, len(r.heap)-1
	if last < 0 || h[0].compare(bound) >= 0 {
		return v, false
	}
	v, h[0] = h[0], h[last]
	h[last], r.heap = victim{}, h[:last]
	for i, child := 0, 1; child < last; i, child = child, 2*child+1 {
		if child+1 < last && h[child+1].compare(h[child].evictionRank) < 0 {
			child++
		}
		if h[child].compare(h[i].evictionRank) >= 0 {
			break
		}
		h[i], h[child] = h[child], h[i]
	}
	return v, true
}
