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
	expired = g.drop(c.Now)
	if len(c.ID) > 0 {
		s := g.find(c.ID)
		if s >= 0 {
			g.unlink(s)
		}
		switch {
		case c.Cost > 0:
			if s < 0 {
				s = g.add(c.ID)
			}
			g.cell(s).set(c.Cost, c.Expiry)
			g.link(s)
		case s >= 0:
			g.tags()[s] = 0
		}
	}
	if g.room > keptLeases && g.n < g.room/4 {
		g.resize(2*int(g.n), g.longest())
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
		return leasesBytes + leaseBlock(grownLeases(0), len(c.ID))
	}
	n := int(g.n)
	if n > 0 && g.at(0).expiry() <= c.Now {
		n-- // at least this one makes room
	}
	room, width := g.fit(n, c.ID)
	if (room == int(g.room) && width == int(g.width)) || g.find(c.ID) >= 0 {
		return 0
	}
	return max(0, leaseBlock(room, width)-cap(g.mem))
}

// keptLeases is the room that is kept however little of it is used.
const keptLeases = 8

// grownLeases is the room after one more growth: half as much again. It begins
// with one, which is what most keys have.
func grownLeases(room int) int { return min(room+room/2+1, MaxLeases) }

// fit is the room and width for one more lease with that id beside n others.
func (g *Leases) fit(n int, id []byte) (room, width int) {
	room = int(g.room)
	if n == room {
		room = grownLeases(room)
	}
	return room, max(int(g.width), len(id))
}

// drop removes what has run out by now.
func (g *Leases) drop(now int64) int {
	first, units := g.live(now)
	if first == 0 {
		return 0
	}
	tags := g.tags()
	for i := range first {
		tags[g.slot(i)] = 0
		g.digest -= g.at(i).digest()
	}
	copy(g.mem, g.mem[first*leaseOrder:int(g.n)*leaseOrder])
	g.n -= int32(first)
	g.total = units
	return first
}

// add takes a free cell for the id. It is not in the order yet.
func (g *Leases) add(id []byte) int {
	room, width := g.fit(int(g.n), id)
	if room != int(g.room) || width != int(g.width) {
		g.resize(room, width)
	}
	s := bytes.IndexByte(g.tags(), 0)
	g.tags()[s] = leaseTagOf(id)
	g.cell(s).setID(id)
	return s
}

// link puts a cell where its expiry and id belong in the order.
func (g *Leases) link(s int) {
	c := g.cell(s)
	i := g.place(c.expiry(), c.id()) * leaseOrder
	end := int(g.n) * leaseOrder
	copy(g.mem[i+leaseOrder:end+leaseOrder], g.mem[i:end])
	binary.LittleEndian.PutUint16(g.mem[i:], uint16(s))
	g.n++
	g.digest += c.digest()
	g.total += c.cost()
}

// unlink takes a cell out of the order.
func (g *Leases) unlink(s int) {
	c := g.cell(s)
	i := g.place(c.expiry(), c.id()) * leaseOrder
	copy(g.mem[i:], g.mem[i+leaseOrder:int(g.n)*leaseOrder])
	g.n--
	g.digest -= c.digest()
	g.total -= c.cost()
}

// longest is the length of the longest id.
func (g *Leases) longest() int {
	most := 0
	for i := range g.Len() {
		most = max(most, len(g.at(i).id()))
	}
	return most
}

// resize moves all leases to a new block, their cells in canonical order.
func (g *Leases) resize(room, width int) {
	old := *g
	*g = Leases{mem: make([]byte, leaseBlock(room, width)), room: int32(room), width: int32(width)}
	for i := range old.Len() {
		c := old.at(i)
		g.push(c.id(), c.cost(), c.expiry())
	}
}

// push puts a lease after all others in the order. Of the cells the first n, and no
// others, must be taken.
func (g *Leases) push(id []byte, cost, expiry int64) {
	s := int(g.n)
	binary.LittleEndian.PutUint16(g.mem[s*leaseOrder:], uint16(s))
	g.tags()[s] = leaseTagOf(id)
	c := g.cell(s)
	c.set(cost, expiry)
	c.setID(id)
	g.n++
	g.digest += c.digest()
	g.total += cost
}
