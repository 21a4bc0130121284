package limit

import (
	"bytes"
	"encoding/binary"
)

// LeaseChange is what a decision does to leases. It is decided first and applied
// later, so that whoever keeps them can see whether the memory is there, and
// can log it: it has absolute values only, and the same changes in the same
// order make equal Leases of equal ones. The zero LeaseChange changes nothing.
type LeaseChange struct {
	Now    int64  // what has run out by then (unix ns) is dropped first
	ID     []byte // the lease that is put or removed; empty: none. It is the caller's memory, Apply copies it
	Cost   int64  // units the lease holds; 0: it is removed
	Expiry int64  // when it runs out, unix ns
}

// Apply changes the leases and returns how many had run out and were dropped. It
// allocates only when they need more room, or when most of their room stands empty.
// The change must be one that was decided on equal Leases, or pass Check.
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

// Change and GrowBy are those of Object.
func (g *Leases) Change(c *Change) (ended int) { return g.Apply(c.Lease) }
func (g *Leases) GrowBy(c *Change) int         { return g.GrowBytes(c.Lease) }

// GrowBytes is by how much Apply would add to the memory that the leases take,
// at most; 0 where it would not. For nil Leases it counts new ones.
func (g *Leases) GrowBytes(c LeaseChange) int {
	switch {
	case len(c.ID) == 0 || c.Cost == 0:
		return 0
	case g == nil:
		return leasesBytes + leaseBlockSize(nextLeaseCapacity(0), len(c.ID))
	}
	n := int(g.n)
	if n > 0 && g.cellAt(0).expiry() <= c.Now {
		n-- // at least this one makes room
	}
	capacity, width := g.sizeForInsert(n, c.ID)
	if (capacity == int(g.capacity) && width == int(g.idWidth)) || g.findSlot(c.ID) >= 0 {
		return 0
	}
	return max(0, leaseBlockSize(capacity, width)-cap(g.mem))
}

// leaseShrinkThreshold is the room that is kept however little of it is used.
const leaseShrinkThreshold = 8

// nextLeaseCapacity is the room after one more growth: half as much again. It begins
// with one, which is what most keys have.
func nextLeaseCapacity(capacity int) int { return min(capacity+capacity/2+1, MaxLeases) }

// sizeForInsert is the room and width for one more lease with that id beside n others.
func (g *Leases) sizeForInsert(n int, id []byte) (capacity, width int) {
	capacity = int(g.capacity)
	if n == capacity {
		capacity = nextLeaseCapacity(capacity)
	}
	return capacity, max(int(g.idWidth), len(id))
}

// dropExpired removes what has run out by now.
func (g *Leases) dropExpired(now int64) int {
	first, units := g.liveRange(now)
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

// allocSlot takes a free cell for the id. It is not in the order yet.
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

// insertIntoOrder puts a cell where its expiry and id belong in the order.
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

// removeFromOrder takes a cell out of the order.
func (g *Leases) removeFromOrder(slot int) {
	c := g.cellInSlot(slot)
	i := g.searchOrder(c.expiry(), c.id()) * leaseOrderSize
	copy(g.mem[i:], g.mem[i+leaseOrderSize:int(g.n)*leaseOrderSize])
	g.n--
	g.digest -= c.digest()
	g.total -= c.cost()
}

// maxIDLength is the length of the longest id.
func (g *Leases) maxIDLength() int {
	longest := 0
	for i := range g.Len() {
		longest = max(longest, len(g.cellAt(i).id()))
	}
	return longest
}

// resize moves all leases to a new block, their cells in canonical order.
func (g *Leases) resize(capacity, width int) {
	old := *g
	*g = Leases{mem: make([]byte, leaseBlockSize(capacity, width)), capacity: int32(capacity), idWidth: int32(width)}
	for i := range old.Len() {
		c := old.cellAt(i)
		g.appendLease(c.id(), c.cost(), c.expiry())
	}
}

// appendLease puts a lease after all others in the order. Of the cells the first n, and no
// others, must be taken.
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
