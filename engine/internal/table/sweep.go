package table

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// staleChecks is the maximum number of pages that one SweepPage call reads. A page may turn out to have no expired
// records, because its minExpiry goes stale when writes extend the expiry of its records.
const staleChecks = 4

// SweepPage frees the records of one page that have expired at now (unix ns), and returns their number. It tries up
// to staleChecks candidate pages. If none has expired records, it returns 0, and the next call continues after
// them. It also returns 0 if there is no candidate, which usually takes one comparison, and at worst a check of
// every page's minExpiry.
//
// For how sweeping interacts with checkpoints, see deleteExpired.
func (t *Table) SweepPage(now int64) (freed int) {
	t.now = max(t.now, now)
	for range staleChecks {
		n := t.nextPageToSweep(now)
		if n == 0 {
			return 0
		}
		freed = t.freeExpiredInPage(n, now, NoRef)
		if freed > 0 {
			return freed
		}
	}
	return 0
}

// recycleAfter is how long a record must have been expired, in ns, before sweepOverduePage reads its page. Without
// this delay, every insert would read a whole page to free a single record.
const recycleAfter = 200_000_000

// sweepOverduePage sweeps one page whose minExpiry is at least recycleAfter in the past, if there is such a page.
func (t *Table) sweepOverduePage() {
	if n := t.nextPageToSweep(t.now - recycleAfter); n != 0 {
		t.freeExpiredInPage(n, t.now, NoRef)
	}
}

// DropSpares frees the empty pages that are kept for new records.
func (t *Table) DropSpares() { t.slab.freeSparePages(0) }

// reclaimMemory frees expired records or spare pages after a reservation has failed, and reports whether a retry is
// worthwhile. It never frees the record that keep refers to.
//
// Spare pages are freed only if they cover the shortfall. Otherwise the write would fail anyway, and later writes
// would have to allocate the pages again.
func (t *Table) reclaimMemory(keep Ref) bool {
	short := t.acct.shortfall
	t.acct.shortfall = 0
	// Bound the loop by the number of pages. If the record to keep has expired, nextPageToSweep would return its
	// page forever.
	for range t.slab.pages {
		n := t.nextPageToSweep(t.now)
		if n == 0 {
			break
		}
		if t.freeExpiredInPage(n, t.now, keep) > 0 {
			return true
		}
	}
	return short > 0 && t.slab.freeSparePages(short)
}

// nextPageToSweep returns the next page with a record that may have expired, or 0.
func (t *Table) nextPageToSweep(now int64) uint32 {
	s := &t.slab
	if now < s.minExpiry {
		return 0
	}
	minExpiry := int64(math.MaxInt64)
	for range len(s.pages) {
		s.sweepCursor++
		if s.sweepCursor >= len(s.pages) {
			s.sweepCursor = 0
		}
		if p := &s.pages[s.sweepCursor]; p.data != nil {
			if p.minExpiry <= now {
				return uint32(s.sweepCursor)
			}
			minExpiry = min(minExpiry, p.minExpiry)
		}
	}
	s.minExpiry = minExpiry
	return 0
}

// sweepBatch is how many records are removed together, so that the cache misses of their index lines overlap.
const sweepBatch = 16

// freeExpiredInPage frees the expired records of page n, except the record that keep refers to.
func (t *Table) freeExpiredInPage(n uint32, now int64, keep Ref) (freed int) {
	p := &t.slab.pages[n]
	size, end := p.slotSize(), int(p.carved)*p.slotSize()
	minExpiry := int64(math.MaxInt64)
	for at := 0; at < end && p.data != nil; { // the page is freed along with its last record
		var buf [sweepBatch]Ref
		expired := buf[:0]
		for ; at < end && len(expired) < sweepBatch; at += size {
			rec := p.data[at:]
			if kindOf(rec) == limit.None {
				continue
			}
			ref := Ref(n<<refBits | uint32(at/slotUnit))
			if expiry := t.expiryOf(rec); expiry > now || ref == keep {
				minExpiry = min(minExpiry, expiry)
			} else {
				expired = append(expired, ref)
			}
		}
		t.deleteExpired(expired)
		freed += len(expired)
	}
	p.minExpiry = minExpiry
	t.value = limit.Value{}
	t.swept += int64(freed)
	return freed
}

// expiryOf returns when a record expires. It may overwrite t.value.
func (t *Table) expiryOf(rec []byte) int64 {
	if kindOf(rec) == limit.KindReceipt { // the fast path for the records that expire most often
		return banExpiryOf(rec)
	}
	t.readValue(rec, &t.value)
	return t.value.Expiry()
}

// Swept is how many expired records were freed since the table was made.
func (t *Table) Swept() int64 { return t.swept }

// deleteExpired deletes up to sweepBatch expired records. They normally need no tombstones, because the consumer of
// checkpoints drops expired records too. A dirty record does need one, because its persisted value may expire later
// than its current value. So does a large value, because replay keeps it in memory in case a patch follows.
func (t *Table) deleteExpired(expired []Ref) {
	var probes [sweepBatch]Probe
	for i, ref := range expired {
		probes[i] = Probe{Table: t, Hash: t.hash(keyOf(t.slab.slot(ref)))}
	}
	t.sink += prefetchLinesForRemoval(probes[:len(expired)])
	for i, ref := range expired {
		rec := t.slab.slot(ref)
		t.Delete(probes[i].Hash, ref, rec[offFlags]&t.dirty.cur != 0 || t.isPatchable(rec))
	}
}
