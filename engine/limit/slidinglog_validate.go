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
		return fmt.Errorf("%w: sliding log has a rate count of %d, want 0", ErrDamaged, p.B)
	}
	n := g.Len()
	if n > MaxLogEntries {
		return fmt.Errorf("%w: sliding log of %d entries exceeds the maximum of %d", ErrDamaged, n, MaxLogEntries)
	}
	sum, before := int64(0), int64(-1)
	for i := range n {
		at, cost := g.At(i)
		switch {
		case at <= before || at > MaxTime:
			return fmt.Errorf("%w: sliding log entry %d is out of order or out of range (time %d, previous time %d)", ErrDamaged, i, at, before)
		case cost < 1 || cost > MaxLogSum-sum:
			return fmt.Errorf("%w: sliding log entry %d has cost %d, want 1 to %d", ErrDamaged, i, cost, MaxLogSum-sum)
		}
		sum += cost
		before = at
	}
	return nil
}

// CanChange implements Object. It validates Drop, Pop and the appended entry, and ignores Keep and Trim.
func (g *Log) CanChange(c *Change) error {
	l := &c.Log
	n := g.n - l.Drop - l.Pop
	if l.Drop < 0 || l.Pop < 0 || n < 0 {
		return fmt.Errorf("%w: cannot remove the %d oldest and %d newest entries from a sliding log of %d entries", ErrDamaged, l.Drop, l.Pop, g.n)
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
		return fmt.Errorf("%w: invalid new entry (time %d, cost %d) for a sliding log of %d entries", ErrDamaged, l.At, l.Cost, n)
	}
	return nil
}

// MaxLogSum is the largest possible total cost of a sliding log. Force can exceed the limit by at most MaxUnits,
// and expired entries are dropped before an entry is added.
const MaxLogSum = MaxLogLimit + MaxUnits
