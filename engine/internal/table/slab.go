package table

import (
	"encoding/binary"
	"math"
	"unsafe"

	"github.com/stint-dev/stint/engine/limit"
)

// Ref is the address of a record: the number of its page (21 bits) and the offset in it, in units of 8 bytes (11
// bits). A record moves only if a new value needs a larger slot; see Table.Put.
type Ref uint32

// NoRef is the null Ref. Page number 0 is never used.
const NoRef Ref = 0

const (
	pageBytes  = 16 << 10 // maximum page size
	slotUnit   = 8        // slot sizes are multiples of this many bytes
	refBits    = 11       // number of offset bits in a Ref
	offsetMask = 1<<refBits - 1
	maxPages   = 1 << (32 - refBits)

	minPageShift = 10 // the smallest page is 1 KiB
	pageSizes    = 5  // 1, 2, 4, 8, 16 KiB

	// firstSlots is how many slots the first page of a class should have.
	firstSlots = 8

	largestSlot = headerBytes + 4*8 + MaxKey // a banned sliding window with the longest key
)

// slotSizes holds the slot size in bytes of each size class, in ascending order. Sizes grow by 8 up to 128, and
// then by about an eighth. The larger sizes are rounded up so that the slots fill a page.
var slotSizes = func() (sizes []int) {
	for n := 32; n <= 128; n += slotUnit {
		sizes = append(sizes, n)
	}
	for last := 128; last < largestSlot; {
		perPage := pageBytes / min(last+last/8, largestSlot)
		last = pageBytes / perPage &^ (slotUnit - 1)
		sizes = append(sizes, last)
	}
	return sizes
}()

// classOf maps a record's size, in slotUnits rounded up, to its size class: an index into slotSizes.
var classOf = func() (class [largestSlot/slotUnit + 1]uint8) {
	c := 0
	for i := range class {
		for slotSizes[c] < i*slotUnit {
			c++
		}
		class[i] = uint8(c)
	}
	return class
}()

// maxClasses is at least len(slotSizes), so that data for each class can be an array.
const maxClasses = 48

// page holds slots of one size. Records contain no pointers, so the garbage collector sees one pointer per roughly
// 400 records.
//
// A free slot has kind 0, and its first two bytes link to the next free slot, encoded like page.free. Its flags
// remain meaningful; see dirty.go.
type page struct {
	data []byte // nil if this page number is unused

	// minExpiry is a lower bound for the expiry of the records, unix ns. Every write may lower it. Sweeping or
	// counting the page makes it exact.
	minExpiry int64

	next, prev uint32 // links in the size class's list of pages with free slots; 0 ends the list
	used       uint16 // number of slots with a record
	carved     uint16 // high-water mark: slots from this index on have never been used
	free       uint16 // head of the free list: offset/8 + 1, or 0
	class      uint8
}

func (p *page) slotSize() int { return slotSizes[p.class] }

// hasFreeSlot reports whether the page has space for another record.
func (p *page) hasFreeSlot() bool {
	return p.free != 0 || (int(p.carved)+1)*p.slotSize() <= len(p.data)
}

// slab is the slab allocator for a table's records.
type slab struct {
	pages       []page // indexed by page number; page 0 is a dummy
	minExpiry   int64  // lower bound on the minExpiry of all pages
	acct        *memAccount
	unused      []uint32
	partial     [maxClasses]uint32 // for each size class, the first page with a free slot
	count       [maxClasses]uint32 // number of pages in each size class
	spare       [pageSizes][]byte  // one empty page of each size; avoids garbage when a key is repeatedly created and deleted
	sweepCursor int                // page cursor of the expiry sweep
	lastClass   uint8              // size class of the last allocation
}

func (s *slab) init(a *memAccount) {
	s.acct = a
	s.minExpiry = math.MaxInt64
	s.pages = make([]page, 1, 4)
	a.forceReserve(cap(s.pages) * int(unsafe.Sizeof(page{})))
}

func sizeClassFor(size int) uint8 { return classOf[(size+slotUnit-1)/slotUnit] }

// slot returns the bytes from the beginning of a record to the end of its page.
func (s *slab) slot(ref Ref) []byte {
	return s.pages[ref>>refBits].data[(ref&offsetMask)*slotUnit:]
}

// alloc allocates a slot of a size class, or returns false if the budget is used up. The slot's contents are
// undefined, except for its flags.
func (s *slab) alloc(class uint8) (Ref, bool) {
	s.lastClass = class
	n := s.partial[class]
	if n == 0 {
		n = s.newPage(class)
		if n == 0 {
			return NoRef, false
		}
	}
	p := &s.pages[n]
	var offset int
	if p.free != 0 {
		offset = int(p.free-1) * slotUnit
		p.free = binary.LittleEndian.Uint16(p.data[offset:])
	} else {
		offset = int(p.carved) * p.slotSize()
		p.carved++
		p.data[offset+offFlags] = 0
	}
	p.used++
	if !p.hasFreeSlot() {
		s.unlinkPartialPage(n)
	}
	return Ref(n<<refBits | uint32(offset/slotUnit)), true
}

// nextFreeSlot returns the slot that another allocation like the last one would get, or nil if that needs a new page.
func (s *slab) nextFreeSlot() []byte {
	p := &s.pages[s.partial[s.lastClass]]
	if p.data == nil {
		return nil
	}
	offset := int(p.carved) * p.slotSize()
	if p.free != 0 {
		offset = int(p.free-1) * slotUnit
	}
	return p.data[offset:][:p.slotSize()]
}

// release frees a slot, and its page if that was the last record in it.
func (s *slab) release(ref Ref) {
	n := uint32(ref >> refBits)
	p := &s.pages[n]
	if !p.hasFreeSlot() {
		s.linkPartialPage(n)
	}
	slot := p.data[(ref&offsetMask)*slotUnit:]
	slot[offKind] = uint8(limit.None)
	binary.LittleEndian.PutUint16(slot, p.free)
	p.free = uint16(ref&offsetMask) + 1
	p.used--
	if p.used == 0 {
		s.releasePage(n)
	}
}

func (s *slab) linkPartialPage(n uint32) {
	p := &s.pages[n]
	head := s.partial[p.class]
	p.next, p.prev = head, 0
	s.pages[head].prev = n // harmless if head is 0, because page 0 is a dummy
	s.partial[p.class] = n
}

func (s *slab) unlinkPartialPage(n uint32) {
	p := &s.pages[n]
	if p.prev == 0 {
		s.partial[p.class] = p.next
	} else {
		s.pages[p.prev].next = p.next
	}
	s.pages[p.next].prev = p.prev
}

// newPage allocates an empty page and returns its number, or 0 if the budget is used up. The first pages of a class
// are small, so that a table with few keys costs little.
func (s *slab) newPage(class uint8) uint32 {
	shift := 0
	for shift < pageSizes-1 && 1<<(minPageShift+shift) < firstSlots*slotSizes[class] {
		shift++
	}
	shift = min(shift+int(s.count[class]), pageSizes-1)
	data := s.spare[shift]
	if data == nil {
		size := 1 << (minPageShift + shift)
		if (len(s.unused) == 0 && len(s.pages) == maxPages) || !s.acct.tryReserve(size) {
			return 0
		}
		data = make([]byte, size)
	}
	s.spare[shift] = nil
	var n uint32
	if k := len(s.unused); k > 0 {
		n = s.unused[k-1]
		s.unused = s.unused[:k-1]
	} else {
		n = uint32(len(s.pages))
		was := cap(s.pages)
		s.pages = append(s.pages, page{})
		s.acct.forceReserve((cap(s.pages) - was) * int(unsafe.Sizeof(page{})))
	}
	s.pages[n] = page{data: data, minExpiry: math.MaxInt64, class: class}
	s.count[class]++
	s.linkPartialPage(n)
	return n
}

func (s *slab) releasePage(n uint32) {
	s.unlinkPartialPage(n)
	p := &s.pages[n]
	s.count[p.class]--
	i := 0
	for len(p.data) > 1<<(minPageShift+i) {
		i++
	}
	if s.spare[i] == nil {
		s.spare[i] = p.data
	} else {
		s.acct.release(len(p.data))
	}
	*p = page{minExpiry: math.MaxInt64}
	was := cap(s.unused)
	s.unused = append(s.unused, n)
	s.acct.forceReserve((cap(s.unused) - was) * 4)
}

// freeSparePages frees spare pages, smallest first, until the given number of bytes is released. If all spare pages
// together are not enough, it frees none and returns false. If need is 0, it frees them all.
func (s *slab) freeSparePages(need int64) bool {
	have := int64(0)
	for _, d := range s.spare {
		have += int64(len(d))
	}
	if have < need {
		return false
	}
	given := int64(0)
	for i, d := range s.spare {
		if d != nil && (need == 0 || given < need) {
			s.acct.release(len(d))
			s.spare[i] = nil
			given += int64(len(d))
		}
	}
	return true
}

// lowerMinExpiry updates the minExpiry of ref's page and of the slab for a record with the given expiry.
func (s *slab) lowerMinExpiry(ref Ref, expiry int64) {
	if p := &s.pages[ref>>refBits]; expiry < p.minExpiry {
		p.minExpiry = expiry
		s.minExpiry = min(s.minExpiry, expiry)
	}
}

// slotIfValid returns the slot, free or not, for a possibly stale ref. It returns false if ref no longer points to
// a slot, because its page was freed or reused for another size.
func (s *slab) slotIfValid(ref Ref) ([]byte, bool) {
	if int(ref>>refBits) >= len(s.pages) {
		return nil, false
	}
	p := &s.pages[ref>>refBits]
	offset := int(ref&offsetMask) * slotUnit
	if offset%p.slotSize() != 0 || offset >= int(p.carved)*p.slotSize() {
		return nil, false
	}
	return p.data[offset:], true
}
