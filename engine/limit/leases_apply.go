package limit

import (
	"bytes"
	"encoding/binary"
)

// LeaseChange describes how a decision changes a set of leases. Deciding and applying are separate steps, so that
// the caller can check its memory limit and log the change in between. A change holds only absolute values, so
// replay is deterministic: the same changes applied to equal Leases give equal results. The zero LeaseChange
// changes nothing.
type LeaseChange struct {
	Now    int64  // leases that have expired by this time (unix ns) are dropped first
	ID     []byte // lease to set or remove, or empty for none; owned by the caller, and copied by Apply
	Cost   int64  // units held by the lease; 0 removes the lease
	Expiry int64  // when the lease expires, unix ns
}

// Apply applies c and returns the number of expired leases that it dropped. Unless g is a view, it allocates only
// to grow g's memory block, or to shrink a mostly empty one. c must come from a decision on equal Leases, or pass
// Check.
func (g *Leases) Apply(c LeaseChange) (expired int) {
	if g.view != nil {
		return g.applyToView(c)
	}
	expired = g.dropExpired(c.Now)
	if len(c.ID) > 0 {
		s := g.findSlot(c.ID)
		if s >= 0 {
			g.removeFromOrder(s)
		}
		switch {
		case c.Cost > 0:
			if s < 0 {
				s = g.allocSlot(c.ID)
			}
			g.cellInSlot(s).set(c.Cost, c.Expiry)
			g.insertIntoOrder(s)
		case s >= 0:
			g.hashTags()[s] = 0
		}
	}
	if g.capacity > leaseShrinkThreshold && g.n < g.capacity/4 {
		g.resize(2*int(g.n), g.maxIDLength())
	}
	return expired
}

// Change and GrowBy implement Object.
func (g *Leases) Change(c *Change) (ended int) { return g.Apply(c.Lease) }
func (g *Leases) GrowBy(c *Change) int         { return g.GrowBytes(c.Lease) }

// GrowBytes returns an upper bound on the memory that Apply(c) would add, or 0 if it adds none. If g is nil, the
// result includes a new Leases.
func (g *Leases) GrowBytes(c LeaseChange) int {
	switch {
	case len(c.ID) == 0 || c.Cost == 0:
		return 0
	case g == nil:
		return leasesBytes + leaseBlockSize(nextLeaseCapacity(0), len(c.ID))
	}
	n := int(g.n)
	if n > 0 && g.cellAt(0).expiry() <= c.Now {
		n-- // Apply drops at least one expired lease, which frees a cell
	}
	capacity, width := g.sizeForInsert(n, c.ID)
	if (capacity == int(g.capacity) && width == int(g.idWidth)) || g.findSlot(c.ID) >= 0 {
		return 0
	}
	return max(0, leaseBlockSize(capacity, width)-cap(g.mem))
}

// leaseShrinkThreshold is the capacity up to which a block is never shrunk.
const leaseShrinkThreshold = 8

// nextLeaseCapacity grows capacity by about half. The first capacity is 1, because most keys have a single lease.
func nextLeaseCapacity(capacity int) int { return min(capacity+capacity/2+1, MaxLeases) }

// sizeForInsert returns the capacity and ID width needed to add a lease with the given ID to n existing leases.
func (g *Leases) sizeForInsert(n int, id []byte) (capacity, width int) {
	capacity = int(g.capacity)
	if n == capacity {
		capacity = nextLeaseCapacity(capacity)
	}
	return capacity, max(int(g.idWidth), len(id))
}

// dropExpired removes the leases that have expired by now, and returns their number.
func (g *Leases) dropExpired(now int64) int {
	first, units := g.findUnexpired(now)
	if first == 0 {
		return 0
	}
	tags := g.hashTags()
	for i := range first {
		tags[g.slotAt(i)] = 0
		g.digest -= g.cellAt(i).digest()
	}
	copy(g.mem, g.mem[first*leaseOrderSize:int(g.n)*leaseOrderSize])
	g.n -= int32(first)
	g.total = units
	return first
}

// allocSlot assigns a free cell to id and returns its slot. The caller must then call insertIntoOrder.
func (g *Leases) allocSlot(id []byte) int {
	capacity, width := g.sizeForInsert(int(g.n), id)
	if capacity != int(g.capacity) || width != int(g.idWidth) {
		g.resize(capacity, width)
	}
	s := bytes.IndexByte(g.hashTags(), 0)
	g.hashTags()[s] = leaseHashTag(id)
	g.cellInSlot(s).setID(id)
	return s
}

// insertIntoOrder adds slot to the order array, sorted by the expiry and ID in its cell, and updates the totals.
func (g *Leases) insertIntoOrder(slot int) {
	c := g.cellInSlot(slot)
	i := g.searchOrder(c.expiry(), c.id()) * leaseOrderSize
	end := int(g.n) * leaseOrderSize
	copy(g.mem[i+leaseOrderSize:end+leaseOrderSize], g.mem[i:end])
	binary.LittleEndian.PutUint16(g.mem[i:], uint16(slot))
	g.n++
	g.digest += c.digest()
	g.total += c.cost()
}

// removeFromOrder removes slot from the order array and updates the totals. It does not free the cell.
func (g *Leases) removeFromOrder(slot int) {
	c := g.cellInSlot(slot)
	i := g.searchOrder(c.expiry(), c.id()) * leaseOrderSize
	copy(g.mem[i:], g.mem[i+leaseOrderSize:int(g.n)*leaseOrderSize])
	g.n--
	g.digest -= c.digest()
	g.total -= c.cost()
}

func (g *Leases) maxIDLength() int {
	longest := 0
	for i := range g.Len() {
		longest = max(longest, len(g.cellAt(i).id()))
	}
	return longest
}

// resize copies all leases to a new block, and lays out their cells in canonical order.
func (g *Leases) resize(capacity, width int) {
	old := *g
	*g = Leases{mem: make([]byte, leaseBlockSize(capacity, width)), capacity: int32(capacity), idWidth: int32(width)}
	for i := range old.Len() {
		c := old.cellAt(i)
		g.appendLease(c.id(), c.cost(), c.expiry())
	}
}

// appendLease adds a lease at the end of the order. Exactly the first g.n cells must be in use.
func (g *Leases) appendLease(id []byte, cost, expiry int64) {
	s := int(g.n)
	binary.LittleEndian.PutUint16(g.mem[s*leaseOrderSize:], uint16(s))
	g.hashTags()[s] = leaseHashTag(id)
	c := g.cellInSlot(s)
	c.set(cost, expiry)
	c.setID(id)
	g.n++
	g.digest += c.digest()
	g.total += cost
}
