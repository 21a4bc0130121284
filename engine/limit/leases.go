package limit

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"unsafe"
)

// Bounds of what a key may hold.
const (
	MaxLeases  = 1 << 16 // most leases a key may hold
	MaxLeaseID = 128     // longest id, bytes; the shortest has one
)

// Lease is one holder's share of a limit. It lives while now < Expiry.
type Lease struct {
	ID     string // 1 to MaxLeaseID bytes
	Cost   int64  // units it holds
	Expiry int64  // unix ns
}

// Leases are the leases under one key, each id once. The zero Leases is empty,
// and a nil one may be read like an empty one. It is not safe for use from
// several goroutines while one of them calls Apply or writes it with CopyTo.
//
// All is in one block of memory without pointers, so a copy is one copy of
// bytes and a key with one lease takes little. The block has room for a number of
// leases, in three parts:
//
//	order  two bytes each: the cells of the leases in canonical order
//	tags   one byte each: 0 where a cell is free, else one of 255 hashes of the id
//	cells  expiry, cost, length of the id, the id
//
// A cell stays where it is, so what moves when a lease comes or goes is two
// bytes for each lease that runs out later. An id is found by its tag: looking through ten
// thousand bytes takes less than a microsecond, and there is no index to keep. All cells
// are as wide as the longest id needs: mostly the ids of a key are of one length.
type Leases struct {
	mem      []byte
	n        int32 // leases there are
	capacity int32 // cells
	idWidth  int32 // bytes for the id in a cell
	total    int64 // all costs, those that have run out too; at most MaxUnits, see valid

	digest uint64      // the sum of those of the cells
	view   *leasesView // nil: mem is its own
}

// Sizes in memory, bytes.
const (
	leasesBytes     = int(unsafe.Sizeof(Leases{}))
	leaseHeaderSize = 8 + 8 + 1 // a cell without its id
	leaseOrderSize  = 2
	leaseTagSize    = 1
)

// leaseBlockSize is the size of a block with that room.
func leaseBlockSize(capacity, width int) int {
	return capacity * (leaseOrderSize + leaseTagSize + leaseHeaderSize + width)
}

// Len is how many leases are stored, run out or not.
func (g *Leases) Len() int {
	if g == nil {
		return 0
	}
	return int(g.n)
}

// At is lease i in the canonical order: by Expiry, then by ID, bytewise. It does
// not depend on the order in which changes came.
func (g *Leases) At(i int) Lease {
	c := g.cellAt(i)
	return Lease{ID: string(c.id()), Cost: c.cost(), Expiry: c.expiry()}
}

// Find is the lease with that id, if it lives at now.
func (g *Leases) Find(id []byte, now int64) (Lease, bool) {
	s := g.findLiveSlot(id, now)
	if s < 0 {
		return Lease{}, false
	}
	c := g.cellInSlot(s)
	return Lease{ID: string(id), Cost: c.cost(), Expiry: c.expiry()}, true
}

// Live is how many leases live at now, and the units they hold.
func (g *Leases) Live(now int64) (n int, units int64) {
	first, units := g.liveRange(now)
	return g.Len() - first, units
}

// Expiry is the first instant (unix ns) at which all leases have run out; 0 if
// there are none.
func (g *Leases) Expiry() int64 {
	if g.Len() == 0 {
		return 0
	}
	return g.cellAt(g.Len() - 1).expiry()
}

// Bytes is the memory that the leases take, ids included.
func (g *Leases) Bytes() int {
	if g == nil {
		return 0
	}
	return leasesBytes + cap(g.mem)
}

// Until is that of Object.
func (g *Leases) Until(Params) int64 { return g.Expiry() }

// CopyTo makes to, which are Leases, an independent copy. It uses the memory that they have,
// if that is enough. The copy of a View is another view.
func (g *Leases) CopyTo(to Object) {
	dst := to.(*Leases)
	mem := dst.mem[:0]
	if dst.view != nil {
		mem = nil
	}
	if g == nil {
		*dst = Leases{mem: mem}
		return
	}
	*dst = *g
	if g.view != nil {
		dst.view = g.view.clone()
		return
	}
	dst.mem = append(mem, g.mem...)
}

// leaseCell is one lease in memory.
type leaseCell []byte

func (c leaseCell) expiry() int64 { return int64(binary.LittleEndian.Uint64(c)) }
func (c leaseCell) cost() int64   { return int64(binary.LittleEndian.Uint64(c[8:])) }
func (c leaseCell) id() []byte    { return c[leaseHeaderSize : leaseHeaderSize+int(c[leaseHeaderSize-1])] }

func (c leaseCell) set(cost, expiry int64) {
	binary.LittleEndian.PutUint64(c, uint64(expiry))
	binary.LittleEndian.PutUint64(c[8:], uint64(cost))
}

func (c leaseCell) setID(id []byte) {
	c[leaseHeaderSize-1] = byte(len(id))
	copy(c[leaseHeaderSize:], id)
}

// leaseLess is the canonical order: by expiry, then by id.
func leaseLess(expiry int64, id []byte, expiry2 int64, id2 []byte) bool {
	return expiry < expiry2 || (expiry == expiry2 && bytes.Compare(id, id2) < 0)
}

func (g *Leases) cellInSlot(slot int) leaseCell {
	if slot >= MaxLeases {
		return g.view.cells[slot-MaxLeases]
	}
	size := leaseHeaderSize + int(g.idWidth)
	from := int(g.capacity)*(leaseOrderSize+leaseTagSize) + slot*size
	return leaseCell(g.mem[from : from+size])
}

// slotAt is the cell of lease i in the canonical order.
func (g *Leases) slotAt(i int) int {
	if g.view != nil {
		return g.view.slotAt(i)
	}
	return int(binary.LittleEndian.Uint16(g.mem[i*leaseOrderSize:]))
}

func (g *Leases) cellAt(i int) leaseCell { return g.cellInSlot(g.slotAt(i)) }

func (g *Leases) hashTags() []byte {
	capacity := int(g.capacity)
	return g.mem[capacity*leaseOrderSize : capacity*(leaseOrderSize+leaseTagSize)]
}

// leaseSeed keeps clients from choosing ids that all have one tag. Nothing that
// can be seen depends on it.
var leaseSeed = maphash.MakeSeed()

func leaseHashTag(id []byte) byte { return byte(1 + maphash.Bytes(leaseSeed, id)%255) }

// findSlot is the cell of the lease with that id, run out or not; −1 if there is none.
func (g *Leases) findSlot(id []byte) int {
	if g.Len() == 0 {
		return -1
	}
	if g.view != nil {
		return g.view.findSlot(id)
	}
	tag, tags := leaseHashTag(id), g.hashTags()
	for from := 0; ; from++ {
		i := bytes.IndexByte(tags[from:], tag)
		if i < 0 {
			return -1
		}
		from += i
		if bytes.Equal(g.cellInSlot(from).id(), id) {
			return from
		}
	}
}

func (g *Leases) findLiveSlot(id []byte, now int64) int {
	s := g.findSlot(id)
	if s >= 0 && g.cellInSlot(s).expiry() <= now {
		return -1
	}
	return s
}

// searchOrder is where in the canonical order a lease with that expiry and id is, or would be.
func (g *Leases) searchOrder(expiry int64, id []byte) int {
	lo, hi := 0, int(g.n)
	for lo < hi {
		mid := (lo + hi) / 2
		if c := g.cellAt(mid); leaseLess(c.expiry(), c.id(), expiry, id) {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// liveRange is the first lease that lives at now, and the units of it and those
// after it.
func (g *Leases) liveRange(now int64) (first int, units int64) {
	if g.Expiry() <= now {
		return g.Len(), 0
	}
	units = g.total
	for ; ; first++ {
		c := g.cellAt(first)
		if c.expiry() > now {
			return first, units
		}
		units -= c.cost()
	}
}
