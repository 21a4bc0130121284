package limit

import (
	"bytes"
	"fmt"
	"slices"
)

// Valid implements Object.
func (g *Leases) Valid(p Params) error {
	if err := LeaseLimitOf(p).Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if p.B != 0 {
		return fmt.Errorf("%w: concurrency limit has a rate count of %d, want 0", ErrDamaged, p.B)
	}
	return g.validate()
}

// validate checks the invariants of the leases, and returns an error wrapping ErrDamaged if one is violated.
//
// The total cost, including expired leases, must be at most MaxUnits, which keeps the arithmetic within an int64.
// Decisions maintain this bound, because expired leases are dropped before a new lease is added within the limit.
func (g *Leases) validate() error {
	n := g.Len()
	if n > MaxLeases {
		return fmt.Errorf("%w: %d leases exceed the maximum of %d per key", ErrDamaged, n, MaxLeases)
	}
	sum, expiry, id := int64(0), int64(0), []byte(nil)
	for i := range n {
		c := g.cellAt(i)
		switch {
		case len(c.id()) < 1 || len(c.id()) > MaxLeaseID:
			return fmt.Errorf("%w: lease %d has an ID of %d bytes, want 1 to %d", ErrDamaged, i, len(c.id()), MaxLeaseID)
		case c.expiry() < 1 || c.expiry() > maxLeaseExpiry:
			return fmt.Errorf("%w: lease %d has an out-of-range expiry time %d", ErrDamaged, i, c.expiry())
		case i > 0 && !leaseLess(expiry, id, c.expiry(), c.id()):
			return fmt.Errorf("%w: lease %d is out of order", ErrDamaged, i)
		case c.cost() < 1 || c.cost() > MaxUnits-sum:
			return fmt.Errorf("%w: lease %d has cost %d, want 1 to %d", ErrDamaged, i, c.cost(), MaxUnits-sum)
		}
		sum += c.cost()
		expiry, id = c.expiry(), c.id()
	}
	return g.validateUniqueIDs()
}

// CanChange implements Object.
func (g *Leases) CanChange(c *Change) error { return g.Check(c.Lease) }

// Check validates a decoded change before it is passed to Apply. It returns an error wrapping ErrDamaged if a field
// of c is out of range, or if g would exceed MaxLeases or MaxUnits.
func (g *Leases) Check(c LeaseChange) error {
	first, units := g.findUnexpired(c.Now)
	n := g.Len() - first
	if s := g.findLiveSlot(c.ID, c.Now); s >= 0 {
		n--
		units -= g.cellInSlot(s).cost()
	}
	switch {
	case c.Now < 0 || c.Now > MaxTime:
		return fmt.Errorf("%w: lease change has an out-of-range timestamp %d", ErrDamaged, c.Now)
	case len(c.ID) > MaxLeaseID:
		return fmt.Errorf("%w: lease ID of %d bytes exceeds the maximum of %d", ErrDamaged, len(c.ID), MaxLeaseID)
	case c.Cost == 0 && c.Expiry == 0:
		return nil
	case len(c.ID) == 0:
		return fmt.Errorf("%w: lease has no ID", ErrDamaged)
	case c.Cost < 1 || c.Cost > MaxUnits-units:
		return fmt.Errorf("%w: lease has cost %d, want 1 to %d", ErrDamaged, c.Cost, MaxUnits-units)
	case c.Expiry <= c.Now || c.Expiry > maxLeaseExpiry:
		return fmt.Errorf("%w: lease set at time %d has an out-of-range expiry time %d", ErrDamaged, c.Now, c.Expiry)
	case n >= MaxLeases:
		return fmt.Errorf("%w: key would have more than %d leases", ErrDamaged, MaxLeases)
	}
	return nil
}

// validateUniqueIDs sorts the lease IDs to detect duplicates.
func (g *Leases) validateUniqueIDs() error {
	var few [32]int32 // enough for most keys without allocating
	slots := few[:0]
	for i := range g.Len() {
		slots = append(slots, int32(g.slotAt(i)))
	}
	id := func(s int32) []byte { return g.cellInSlot(int(s)).id() }
	slices.SortFunc(slots, func(a, b int32) int { return bytes.Compare(id(a), id(b)) })
	for i := 1; i < len(slots); i++ {
		if bytes.Equal(id(slots[i-1]), id(slots[i])) {
			return fmt.Errorf("%w: duplicate lease ID", ErrDamaged)
		}
	}
	return nil
}
