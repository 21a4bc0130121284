package limit

import (
	"slices"
	"unsafe"
)

// LogEntry records the units that a sliding log allowed at time At (unix ns). Sum is the prefix sum of all costs up
// to and including this entry. It may wrap around, because only differences are used. Prefix sums let a binary
// search find a request's wait, and avoid adding up as many as a million costs.
type LogEntry struct {
	At  int64
	Sum uint64
}

// Sizes of a Log in memory, bytes.
const (
	entryBytes = int(unsafe.Sizeof(LogEntry{}))
	logBytes   = int(unsafe.Sizeof(Log{}))
)

// minEntries is the initial capacity of a log.
const minEntries = 4

// Log is the state of a sliding log: a ring buffer of 16-byte entries with strictly increasing times, oldest first.
// The zero value is empty, and a nil *Log reads as empty. It is not safe for concurrent use while a goroutine calls
// Apply.
type Log struct {
	ring []LogEntry // ring buffer; len(ring) is the log's capacity
	head int        // index of the oldest entry in ring
	n    int        // number of entries
	base uint64     // prefix sum before the oldest entry

	digest uint64 // sum of entryDigest over all entries

	// tail holds the newest entries of a view, which shares its parent's ring and must not write to it. See View.
	tail   []LogEntry
	parent *Log // nil unless this log is a view
}

// Len returns the number of entries.
func (g *Log) Len() int {
	if g == nil {
		return 0
	}
	return g.n
}

// At is the time (unix ns) and cost of entry i, 0 being the oldest.
func (g *Log) At(i int) (at, cost int64) {
	e := g.entry(i)
	return e.At, int64(e.Sum - g.sumBefore(i))
}

// Bytes returns the memory used by the log.
func (g *Log) Bytes() int {
	if g == nil {
		return 0
	}
	return logBytes + len(g.ring)*entryBytes
}

// PrefetchLogs loads the fields and both ends of each log into the CPU cache, so that the cache misses of several logs
// overlap. The caller must store the result, or the compiler may drop the loads.
func PrefetchLogs(logs []*Log) (sum uint64) {
	for _, g := range logs {
		if g != nil {
			sum += uint64(len(g.ring) + cap(g.tail)) // a Log spans two cache lines
		}
	}
	for _, g := range logs {
		if g.Len() > 0 {
			sum += g.entry(0).Sum + g.entry(g.n-1).Sum
		}
	}
	return sum
}

func (g *Log) entry(i int) *LogEntry {
	if t := i - (g.n - len(g.tail)); t >= 0 && g.parent != nil {
		return &g.tail[t]
	}
	i += g.head
	if i >= len(g.ring) {
		i -= len(g.ring)
	}
	return &g.ring[i]
}

// sumBefore returns the prefix sum before entry i.
func (g *Log) sumBefore(i int) uint64 {
	if i == 0 {
		return g.base
	}
	return g.entry(i - 1).Sum
}

// LogChange describes how a decision changes a log. Deciding and applying are separate steps, so that the caller
// can check its memory limit in between. The fields take effect in the order of their declaration. The zero
// LogChange changes nothing.
type LogChange struct {
	Drop int   // number of oldest entries to remove
	Keep int   // number of newest entries that Pop and Trim skip
	Pop  int   // number of entries to remove just before the Keep newest ones
	Trim int64 // units to subtract from the entry before the popped ones; less than that entry's cost
	At   int64 // when Cost was admitted, unix ns
	Cost int64 // units to append as a new entry, or to add to the newest entry if At is not later; 0 for none
}

// Apply applies c to the log. Unless g is a view, it allocates only to grow the ring, or to shrink a mostly empty
// ring.
func (g *Log) Apply(c LogChange) {
	if g.parent != nil {
		g.applyToView(c)
		return
	}
	g.dropOldest(c.Drop)
	g.popAndTrim(c)
	if c.Cost > 0 {
		g.append(c.At, c.Cost)
	}
	if len(g.ring) > minEntries && g.n < len(g.ring)/4 {
		g.resize(max(minEntries, 2*g.n))
	}
}

// Change and GrowBy implement Object.
func (g *Log) Change(c *Change) (ended int) { g.Apply(c.Log); return 0 }
func (g *Log) GrowBy(c *Change) int         { return g.GrowBytes(c.Log) }

// GrowBytes returns the memory that Apply(c) would add, or 0 if it adds none. If g is nil, the result includes a
// new Log.
func (g *Log) GrowBytes(c LogChange) int {
	if g == nil {
		if c.Cost > 0 {
			return logBytes + minEntries*entryBytes
		}
		return 0
	}
	left := g.n - c.Drop - c.Pop
	if c.Cost == 0 || left < len(g.ring) || (left > 0 && g.entry(c.Drop+left-1).At >= c.At) {
		return 0
	}
	return (nextLogCapacity(len(g.ring)) - len(g.ring)) * entryBytes
}

// popAndTrim removes the c.Pop entries before the c.Keep newest ones, and subtracts c.Trim units from the preceding
// entry.
func (g *Log) popAndTrim(c LogChange) {
	end := g.n - c.Keep
	g.digest -= g.digestOfRange(end-c.Pop, end)
	if c.Keep > 0 {
		g.makeTailWritable(c.Keep)
		gone := uint64(g.Between(end-c.Pop, end) + c.Trim)
		for i := end; i < g.n; i++ {
			g.entry(i).Sum -= gone
		}
	}
	if g.parent != nil {
		i := len(g.tail) - c.Keep
		g.tail = slices.Delete(g.tail, max(0, i-c.Pop), i)
	} else if c.Pop > 0 {
		for i := end; i < g.n; i++ {
			*g.entry(i - c.Pop) = *g.entry(i)
		}
	}
	g.n -= c.Pop
	if c.Trim > 0 {
		g.makeTailWritable(c.Keep + 1)
		e := g.entry(g.n - c.Keep - 1)
		e.Sum -= uint64(c.Trim)
		g.digest -= entryDigest(e.At, c.Trim)
	}
}

func (g *Log) dropOldest(k int) {
	if k == 0 {
		return
	}
	g.digest -= g.digestOfRange(0, k)
	g.base = g.entry(k - 1).Sum
	g.n -= k
	g.head += k
	if g.head >= len(g.ring) {
		g.head -= len(g.ring)
	}
}

func (g *Log) append(at, cost int64) {
	sum := g.base
	if g.n > 0 {
		last := g.entry(g.n - 1)
		if last.At >= at {
			g.digest += entryDigest(last.At, cost)
			last.Sum += uint64(cost)
			return
		}
		sum = last.Sum
	}
	if g.n == len(g.ring) {
		g.resize(nextLogCapacity(len(g.ring)))
	}
	g.n++
	g.digest += entryDigest(at, cost)
	*g.entry(g.n - 1) = LogEntry{At: at, Sum: sum + uint64(cost)}
}

// nextLogCapacity grows capacity by half, which keeps the amortized cost of growth to at most three copies per
// entry.
func nextLogCapacity(capacity int) int {
	return max(minEntries, min(capacity+capacity/2, MaxLogEntries))
}

func (g *Log) resize(capacity int) {
	ring := make([]LogEntry, capacity)
	k := copy(ring, g.ring[g.head:min(g.head+g.n, len(g.ring))])
	copy(ring[k:], g.ring[:g.n-k])
	g.ring, g.head = ring, 0
}

// search returns the first index in [lo, g.n) whose entry satisfies found, or g.n if there is none. As with
// sort.Search, found must be monotonic. It uses exponential search from lo, because usually few or no entries have
// left the window.
func (g *Log) search(lo int, found func(*LogEntry) bool) int {
	hi, step := g.n, 1
	for lo < hi {
		mid := min(lo+step-1, lo+(hi-lo)/2)
		if found(g.entry(mid)) {
			hi = mid
		} else {
			lo = mid + 1
			step *= 2
		}
	}
	return lo
}

// Between is the sum of the costs of the entries from i up to but not including j.
func (g *Log) Between(i, j int) int64 {
	if i >= j {
		return 0
	}
	return int64(g.entry(j-1).Sum - g.sumBefore(i))
}
