package limit

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"unsafe"
)

// Bounds on a key's leases.
const (
	MaxLeases  = 1 << 16 // maximum number of leases per key
	MaxLeaseID = 128     // maximum length of a lease ID in bytes; the minimum is 1
)

// Lease is one holder's share of a concurrency limit. It is live while now < Expiry.
type Lease struct {
	ID     string // 1 to MaxLeaseID bytes
	Cost   int64  // units held by the lease
	Expiry int64  // unix ns
}

// Leases is the set of leases under one key, with unique IDs. The zero value is empty, and a nil *Leases reads as
// empty. It is not safe for concurrent use while a goroutine calls Apply or overwrites it with CopyTo.
//
// The leases are stored in one pointer-free block of memory, so copying is a single memmove and a key with one
// lease is small. The block holds three arrays, each with capacity elements:
//
//	order  two bytes each: the slots (cell indexes) of the leases, in canonical order
//	tags   one byte each: 0 for a free cell, otherwise a hash of the ID from 1 to 255
//	cells  expiry, cost, ID length, ID
//
// Adding or removing a lease moves no cells, only the two order bytes of each lease that expires later. IDs are
// looked up by scanning the tags, which takes under a microsecond for ten thousand leases and needs no index. Every
// cell is sized for the longest ID, because a key's IDs usually have the same length.
type Leases struct {
	mem      []byte
	n        int32 // number of leases
	capacity int32 // number of cells
	idWidth  int32 // bytes reserved for the ID in each cell
	total    int64 // sum of all costs, including expired leases; at most MaxUnits (see validate)

	digest uint64      // sum of the cells' digests
	view   *leasesView // non-nil if this is a copy-on-write view of another Leases; see View
}

// Sizes in memory, bytes.
const (
	leasesBytes     = int(unsafe.Sizeof(Leases{}))
	leaseHeaderSize = 8 + 8 + 1 // a cell without its id
	leaseOrderSize  = 2
	leaseTagSize    = 1
)

// leaseBlockSize returns the size in bytes of a block for capacity leases with IDs of up to width bytes.
func leaseBlockSize(capacity, width int) int {
	return capacity * (leaseOrderSize + leaseTagSize + leaseHeaderSize + width)
}

// Len returns the number of stored leases, including expired ones.
func (g *Leases) Len() int {
	if g == nil {
		return 0
	}
	return int(g.n)
}

// At returns lease i in canonical order: by Expiry, then bytewise by ID. This order does not depend on the order of
// insertion.
func (g *Leases) At(i int) Lease {
	c := g.cellAt(i)
	return Lease{ID: string(c.id()), Cost: c.cost(), Expiry: c.expiry()}
}

// Find returns the lease with the given ID, unless it has expired by now.
func (g *Leases) Find(id []byte, now int64) (Lease, bool) {
	s := g.findLiveSlot(id, now)
	if s < 0 {
		return Lease{}, false
	}
	c := g.cellInSlot(s)
	return Lease{ID: string(id), Cost: c.cost(), Expiry: c.expiry()}, true
}

// Live returns the number of leases that have not expired by now, and the units they hold.
func (g *Leases) Live(now int64) (n int, units int64) {
	first, units := g.findUnexpired(now)
	return g.Len() - first, units
}

// Expiry returns the time (unix ns) at which the last lease expires, or 0 if there are no leases.
func (g *Leases) Expiry() int64 {
	if g.Len() == 0 {
		return 0
	}
	return g.cellAt(g.Len() - 1).expiry()
}

// Bytes returns the memory used by the leases, including their IDs.
func (g *Leases) Bytes() int {
	if g == nil {
		return 0
	}
	return leasesBytes + cap(g.mem)
}

// Until implements Object.
func (g *Leases) Until(Params) int64 { return g.Expiry() }

// CopyTo writes an independent copy of g to the destination, which must be a *Leases. It reuses the destination's
// memory if that is large enough. Copying a view (see View) yields another view.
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

// leaseLess defines the canonical order of leases: by expiry, then by ID.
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

// slotAt returns the slot (cell index) of lease i in canonical order.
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

// leaseSeed randomizes the hash tags, so that clients cannot choose IDs that all collide. No observable result
// depends on the seed.
var leaseSeed = maphash.MakeSeed()

func leaseHashTag(id []byte) byte { return byte(1 + maphash.Bytes(leaseSeed, id)%255) }

// findSlot returns the slot of the lease with the given ID, even if it has expired, or −1 if there is none.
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

// searchOrder returns the position in canonical order at which a lease with the given expiry and ID is, or would be
// inserted.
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

// findUnexpired returns the position of the first lease that has not expired by now, and the units held by all
// unexpired leases.
func (g *Leases) findUnexpired(now int64) (first int, units int64) {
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
