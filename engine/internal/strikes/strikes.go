// Package strikes counts each key's denials in a fixed window, for policies that ban a key after a number of
// denials. Windows begin at multiples of their period since the unix epoch.
//
// Each stripe of a keyspace has one Counts per database. A Counts is not safe for concurrent use: the caller holds
// the stripe's lock. Nothing here reads a clock. Times range from 0 to 2^62−1 ns, and periods from 1 to 2^61 ns.
// Time must not run backwards, because a finished window may be forgotten.
//
// All calls take amortized constant time. A resize moves at most 5,120 entries.
package strikes

import "unsafe"

// MaxKeys is how many keys with an unexpired window a Counts is guaranteed to count exactly. With more keys, a new
// key may evict another. Keys with few denials are evicted first, so a key that is denied often still gets banned.
//
// A Counts takes at most 216 KiB, which makes 13.5 MiB per database with 64 stripes.
const MaxKeys = 4096

// Each Add checks sweepSteps entries and removes the expired ones. maxEntries is the table's capacity, which leaves
// space for expired entries that have not been swept yet.
//
// The table fills up only if more than MaxKeys keys had unexpired windows. This holds because a full sweep takes
// maxEntries/sweepSteps calls, and each entry was either added during the last sweep or found unexpired by it.
const (
	sweepSteps = 8
	maxEntries = MaxKeys + MaxKeys/4
)

const minBuckets = 8 // the number of buckets is always a power of two

// Counts holds the denial count of each key. The zero value is ready and uses no memory.
type Counts struct {
	entries     []entry  // densely packed
	buckets     []uint16 // hash chain heads, by the low bits of the ID: entry index + 1, or 0
	sweepCursor int      // sweep cursor; entries from this index on were checked in this pass
}

type entry struct {
	id     uint64
	period int64
	end    int64 // end of the window, unix ns
	n      int64
	next   uint16 // next entry in the hash chain: index + 1, or 0
}

// Add records n denials of a key, where n >= 1, and returns the key's total in the current window. id must be a
// hash of the key that clients cannot predict, and whose low bits vary within a stripe. The count restarts if
// period changes.
func (c *Counts) Add(id uint64, now, period, n int64) int64 {
	fewest := c.sweepExpired(now)
	end := now - now%period + period
	i := c.find(id)
	if i < 0 {
		if len(c.entries) == maxEntries {
			c.removeEntry(fewest)
		}
		i = c.insert(id)
	}
	e := &c.entries[i]
	if e.end != end || e.period != period {
		e.end, e.period, e.n = end, period, 0
	}
	e.n += n
	return e.n
}

// Get returns the number of denials of a key in the window that contains now.
func (c *Counts) Get(id uint64, now, period int64) int64 {
	i := c.find(id)
	if i < 0 {
		return 0
	}
	e := &c.entries[i]
	if e.period != period || e.end != now-now%period+period {
		return 0
	}
	return e.n
}

// Forget removes the count of a key, if there is one.
func (c *Counts) Forget(id uint64) {
	if i := c.find(id); i >= 0 {
		c.removeEntry(i)
	}
	if len(c.entries) == 0 {
		c.Reset()
	}
}

// Reset forgets everything and frees the memory.
func (c *Counts) Reset() { *c = Counts{} }

// Len returns the number of entries, including expired ones that have not been swept yet.
func (c *Counts) Len() int { return len(c.entries) }

// Bytes returns the heap memory that c uses, excluding the struct itself.
func (c *Counts) Bytes() int {
	return cap(c.entries)*int(unsafe.Sizeof(entry{})) + cap(c.buckets)*2
}

// sweepExpired checks a few entries and removes the expired ones. If none had expired, it returns the index of the
// checked entry with the fewest denials, as a candidate for eviction.
//
// The cursor moves downwards, because removeEntry fills the hole with the last entry, which this pass has already
// checked.
func (c *Counts) sweepExpired(now int64) (fewest int) {
	fewest = -1
	for range min(sweepSteps, len(c.entries)) {
		if c.sweepCursor == 0 || c.sweepCursor > len(c.entries) {
			c.sweepCursor = len(c.entries)
		}
		c.sweepCursor--
		e := &c.entries[c.sweepCursor]
		if e.end <= now {
			c.removeEntry(c.sweepCursor)
			fewest = -1 // the removal may have moved the candidate
		} else if fewest < 0 || e.n < c.entries[fewest].n {
			fewest = c.sweepCursor
		}
	}
	// Shrink only when far below half full, so that the table does not alternate between shrinking and growing.
	if n := len(c.buckets); n > minBuckets && len(c.entries) < n/16 {
		c.resize(n / 2)
	}
	return fewest
}
