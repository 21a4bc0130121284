// Package strikes counts how often keys were refused within a fixed window, for policies that ban a key after
// so many refusals. Windows begin at multiples of their period since the unix epoch.
//
// Each stripe of a keyspace has one Counts. It is not safe for concurrent use: the caller holds the lock of
// the stripe. Nothing here reads a clock. Times and periods are in ns, 0 … 2^62−1 and 1 … 2^61. Time must not
// run backwards, because a finished window may be forgotten.
//
// No call gets slower with the number of keys, except one that resizes the table. It moves at most 5,120
// entries, and that is needed only after as many calls.
package strikes

import "unsafe"

// MaxKeys is how many keys of a stripe may be within a window for all counts to be exact. With more, new keys
// displace keys with few refusals, so a key that is refused often still reaches its ban.
//
// They take at most 216 KiB, and 13.5 MiB in 64 stripes.
const MaxKeys = 4096

// An Add checks steps entries and forgets those whose window is over. So after maxEntries/steps calls each was
// checked. An entry is either newer than that, or was within its window then. So if maxEntries are held, more
// than MaxKeys were within their windows.
const (
	sweepSteps = 8
	maxEntries = MaxKeys + MaxKeys/4
)

const minBuckets = 8 // a power of two, as every number of buckets

// Counts are the refusals of many keys. The zero value is ready and uses no memory.
type Counts struct {
	entries []entry  // without gaps
	buckets []uint16 // by the low bits of the id: the first entry + 1, or 0
	hand    int      // entries from here on were checked in this round
}

type entry struct {
	id     uint64
	period int64
	end    int64 // of the window
	n      int64
	next   uint16 // in the same bucket: entry + 1, or 0
}

// Add counts n more refusals of a key, 1 or more, and returns how many there are in the window of now. The id
// is a hash of the key that clients cannot know. Its low bits differ within a stripe. With another period than
// before, a key starts again.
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

// Get returns the number of refusals of a key in the window of now.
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

// Len is how many keys are held, even if their window is over and no Add has checked them yet.
func (c *Counts) Len() int { return len(c.entries) }

// Bytes is the memory of c besides its own size.
func (c *Counts) Bytes() int {
	return cap(c.entries)*int(unsafe.Sizeof(entry{})) + cap(c.buckets)*2
}

// sweepExpired checks a few entries and removes those whose window is over. If there is none, it returns the one
// with the fewest refusals among them.
//
// The hand moves down, because drop fills a gap with the last entry, which was already checked in this round.
func (c *Counts) sweepExpired(now int64) (fewest int) {
	fewest = -1
	for range min(sweepSteps, len(c.entries)) {
		if c.hand == 0 || c.hand > len(c.entries) {
			c.hand = len(c.entries)
		}
		c.hand--
		e := &c.entries[c.hand]
		if e.end <= now {
			c.removeEntry(c.hand)
			fewest = -1 // it may have moved
		} else if fewest < 0 || e.n < c.entries[fewest].n {
			fewest = c.hand
		}
	}
	// Far below half, so that a table does not shrink and grow in turn.
	if n := len(c.buckets); n > minBuckets && len(c.entries) < n/16 {
		c.resize(n / 2)
	}
	return fewest
}
