package table

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// staleChecks limits how many pages one SweepPage reads. It reads a page in vain if its records were written
// again and now expire later than the minimum of the page says.
const staleChecks = 4

// SweepPage frees the expired records of one page, those with Expiry at or before now (unix ns), and returns
// how many there were. To find the page, it may read a few others in vain, staleChecks in all. If none of
// them has any, it returns 0, and a later call continues after them. It also returns 0 if no page can have
// any. That usually takes one comparison, and at worst a look at the minimum of every page.
//
// Drains lose nothing that they need: see forget.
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

// recycleAfter is how long a record must have been expired to make recycle read its page, ns. Otherwise each new record
// would read a page for the one that has just expired.
const recycleAfter = 200_000_000

// sweepOverduePage sweeps one page that SweepPage has not kept up with.
func (t *Table) sweepOverduePage() {
	if n := t.nextPageToSweep(t.now - recycleAfter); n != 0 {
		t.freeExpiredInPage(n, t.now, NoRef)
	}
}

// DropSpares frees the empty pages that are kept for new records.
func (t *Table) DropSpares() { t.slab.freeSparePages(0) }

// reclaimMemory frees memory when the budget is used up, and reports whether it is worth trying again. The record
// keep stays.
//
// Empty pages are freed only if they are enough. Otherwise the next records would have to allocate them
// again, after a refusal that could not be avoided.
func (t *Table) reclaimMemory(keep Ref) bool {
	short := t.acct.shortfall
	t.acct.shortfall = 0
	// Each page once: the page of keep may still have an expired record.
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
		s.hand++
		if s.hand >= len(s.pages) {
			s.hand = 0
		}
		if p := &s.pages[s.hand]; p.data != nil {
			if p.minExpiry <= now {
				return uint32(s.hand)
			}
			minExpiry = min(minExpiry, p.minExpiry)
		}
	}
	s.minExpiry = minExpiry
	return 0
}

// sweepBatch is how many records are removed together, so that the cache misses of their index lines overlap.
const sweepBatch = 16

// freeExpiredInPage frees the expired records of a page, except keep.
func (t *Table) freeExpiredInPage(n uint32, now int64, keep Ref) (freed int) {
	p := &t.slab.pages[n]
	size, end := p.slotSize(), int(p.carved)*p.slotSize()
	minExpiry := int64(math.MaxInt64)
	for at := 0; at < end && p.data != nil; { // a page goes with its last record
		var buf [sweepBatch]Ref
		expired := buf[:0]
		for ; at < end && len(expired) < sweepBatch; at += size {
			rec := p.data[at:]
			if kindOf(rec) == limit.None {
				continue
			}
			t.readValue(rec, &t.value)
			ref := Ref(n<<refBits | uint32(at/slotUnit))
			if expiry := t.value.Expiry(); expiry > now || ref == keep {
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

// Swept is how many expired records were freed since the table was made.
func (t *Table) Swept() int64 { return t.swept }

// deleteExpired removes up to sweepBatch expired records. Whoever has the drained records removes expired ones too, so they
// need no tombstones. There are two exceptions: an older value that was shown may expire later than the last one, and
// replay keeps an expired large value in memory, in case a patch follows.
func (t *Table) deleteExpired(expired []Ref) {
	var probes [sweepBatch]Probe
	for i, ref := range expired {
		probes[i] = Probe{Table: t, Hash: t.hash(keyOf(t.slab.slot(ref)))}
	}
	t.sink += prefetchLines(probes[:len(expired)])
	for i, ref := range expired {
		rec := t.slab.slot(ref)
		t.Delete(probes[i].Hash, ref, rec[offFlags]&t.dirty.cur != 0 || t.isPatchable(rec))
	}
}
