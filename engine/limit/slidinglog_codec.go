package limit

import "fmt"

// Append appends the log as varints: how many entries there are, then for each the time since
// the one before (the first: unix ns) and its cost.
func (g *Log) Append(dst []byte) []byte {
	n := g.Len()
	dst = appendInt(dst, int64(n))
	before := int64(0)
	for i := range n {
		at, cost := g.At(i)
		dst = appendInt(dst, at-before)
		dst = appendInt(dst, cost)
		before = at
	}
	return dst
}

// Decode reads what Append wrote into a new log.
func (g *Log) Decode(b []byte) (rest []byte, err error) {
	d := decoder{b: b}
	n := d.int()
	// An entry takes two bytes at least, so that a few bytes cannot ask for
	// much memory.
	if n > MaxLogEntries || n > int64(len(d.b)/2) {
		return nil, errShort
	}
	*g = Log{ring: make([]LogEntry, max(int(n), minEntries)), n: int(n)}
	at, sum := int64(0), uint64(0)
	for i := range g.n {
		step, cost := d.int(), d.int()
		if d.bad || step > MaxTime-at {
			return nil, errShort
		}
		at += step
		sum += uint64(cost)
		g.digest += entryDigest(at, cost)
		g.ring[i] = LogEntry{At: at, Sum: sum}
	}
	return d.end()
}

// Valid is that of Object.
func (g *Log) Valid(p Params) error {
	if err := WindowLimitOf(p).Check(KindLog); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if p.B != 0 {
		return fmt.Errorf("%w: a sliding log with a rate", ErrDamaged)
	}
	n := g.Len()
	if n > MaxLogEntries {
		return fmt.Errorf("%w: a sliding log of %d entries", ErrDamaged, n)
	}
	sum, before := int64(0), int64(-1)
	for i := range n {
		at, cost := g.At(i)
		switch {
		case at <= before || at > MaxTime:
			return fmt.Errorf("%w: entry %d of a sliding log is at %d, after one at %d", ErrDamaged, i, at, before)
		case cost < 1 || cost > MaxLogSum-sum:
			return fmt.Errorf("%w: entry %d of a sliding log brings its sum past what it can be", ErrDamaged, i)
		}
		sum += cost
		before = at
	}
	return nil
}

// CanChange is that of Object. It knows changes that drop entries and add one.
func (g *Log) CanChange(c *Change) error {
	l := &c.Log
	n := g.n - l.Drop - l.Pop
	if l.Drop < 0 || l.Pop < 0 || n < 0 {
		return fmt.Errorf("%w: a change to a log of %d entries that drops %d and %d", ErrDamaged, g.n, l.Drop, l.Pop)
	}
	if l.Cost == 0 {
		return nil
	}
	last, sum := int64(-1), int64(0)
	if n > 0 {
		last, _ = g.At(l.Drop + n - 1)
		sum = g.Between(l.Drop, l.Drop+n)
	}
	if n >= MaxLogEntries || l.At <= last || l.At > MaxTime || l.Cost < 0 || l.Cost > MaxLogSum-sum {
		return fmt.Errorf("%w: an entry of a log", ErrDamaged)
	}
	return nil
}

// MaxLogSum is the largest sum of a sliding log that is not all expired: FORCE
// goes to the limit and MaxUnits, and expired entries are dropped before one
// is added.
const MaxLogSum = MaxLogLimit + MaxUnits
