package limit

import (
	"fmt"
)

// Valid implements Object.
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

// CanChange implements Object. It only validates changes that remove entries and append one.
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

// MaxLogSum is the largest possible total cost of a sliding log. Force can exceed the limit by at most MaxUnits,
// and expired entries are dropped before an entry is added.
const MaxLogSum = MaxLogLimit + MaxUnits
