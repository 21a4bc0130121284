package table

import (
	"encoding/binary"
	"unsafe"

	"github.com/stint-dev/stint/engine/limit"
)

// limitsPerChunk is the number of limits in a chunk. A table with a single chunk searches it linearly, and a larger
// one uses an index.
const limitsPerChunk = 16

// chunk is a block of interned limits. Each chunk has its own free list, so no free list can point into a freed
// chunk.
type chunk struct {
	params    [limitsPerChunk]limit.Params
	refCounts [limitsPerChunk]uint32 // number of records with this limit; 0 if the slot is free
	nextFree  [limitsPerChunk]uint8  // free list links: next free slot + 1, or 0

	next, prev uint32 // links in the list of partly used chunks: chunk number + 1, or 0
	free       uint8  // head of the free list: slot + 1, or 0
	used       uint8  // number of slots in use
}

const chunkBytes = int(unsafe.Sizeof(chunk{}))

// limitInterner stores each distinct limit of a table once, with a reference count. A record holds a 4-byte limit
// ID instead of the 24-byte limit. The ID is the chunk number times limitsPerChunk, plus the slot in the chunk.
// Empty chunks are freed and their numbers reused, so memory follows the current number of keys even if every key
// has its own limit. After a peak, 12 bytes per freed chunk remain until the last limit is released.
type limitInterner struct {
	chunks      []*chunk // freed chunks are nil
	acct        *memAccount
	hash        func([]byte) uint64
	freedChunks []uint32 // numbers of freed chunks
	index       *index   // maps a limit's hash to its ID + 1; nil until a second chunk is added
	partial     uint32   // head of the list of partly used chunks: chunk number + 1, or 0
	empty       uint32   // number + 1 of a spare empty chunk, or 0; avoids garbage when a limit is repeatedly added and removed
	used        int      // number of limits in use
	last        uint32   // the ID that find tries first, usually the last one interned; its chunk exists while any limit is in use
	buf         [24]byte
	count       func(n int32) // see Options.CountLimits
}

func (l *limitInterner) limitAt(i uint32) *limit.Params {
	return &l.chunks[i/limitsPerChunk].params[i%limitsPerChunk]
}

func (l *limitInterner) refCount(i uint32) *uint32 {
	return &l.chunks[i/limitsPerChunk].refCounts[i%limitsPerChunk]
}

// intern returns the ID of p and increments its reference count. It returns false if the budget is used up.
func (l *limitInterner) intern(p limit.Params) (uint32, bool) {
	if i, ok := l.find(p); ok {
		*l.refCount(i)++
		l.last = i
		return i, true
	}
	if l.partial == 0 && l.empty == 0 && !l.addChunk() {
		return 0, false
	}
	f := uint32(0)
	if l.index != nil {
		f = l.hashOf(p)
		if !l.index.reserveEntry(f) {
			return 0, false
		}
	}
	i := l.allocSlot()
	*l.limitAt(i), *l.refCount(i) = p, 1
	l.last = i
	if l.index != nil {
		l.index.insert(f, Ref(i+1))
	}
	return i, true
}

func (l *limitInterner) find(p limit.Params) (uint32, bool) {
	if l.used == 0 {
		return 0, false
	}
	if *l.limitAt(l.last) == p && *l.refCount(l.last) > 0 {
		return l.last, true
	}
	if l.index != nil {
		ref := l.index.lookup(l.hashOf(p), func(r Ref) bool { return *l.limitAt(uint32(r) - 1) == p })
		return uint32(ref) - 1, ref != NoRef
	}
	c := l.chunks[0]
	for i := range c.params {
		if c.params[i] == p && c.refCounts[i] > 0 {
			return uint32(i), true
		}
	}
	return 0, false
}

// addChunk adds an empty chunk. Adding the second chunk also builds the index.
func (l *limitInterner) addChunk() bool {
	if !l.acct.tryReserve(chunkBytes) {
		return false
	}
	c := &chunk{free: 1}
	for i := range c.nextFree[:limitsPerChunk-1] {
		c.nextFree[i] = uint8(i) + 2
	}
	if k := len(l.freedChunks); k > 0 {
		n := l.freedChunks[k-1]
		l.freedChunks = l.freedChunks[:k-1]
		l.chunks[n] = c
		l.empty = n + 1
		return true
	}
	was := cap(l.chunks)
	l.chunks = append(l.chunks, c)
	l.acct.forceReserve((cap(l.chunks) - was) * pointerBytes)
	l.empty = uint32(len(l.chunks))
	if l.empty == 2 {
		l.index = new(index)
		l.index.init(l.acct)
		for i := range l.chunks[0].params {
			// Every slot of the first chunk is in use, or no chunk would be added. No reserveEntry is needed,
			// because one index block holds them all, even if all hashes collide.
			l.index.insert(l.hashOf(l.chunks[0].params[i]), Ref(i+1))
		}
	}
	return true
}

// allocSlot allocates a free slot and returns its ID. A free slot must exist.
func (l *limitInterner) allocSlot() uint32 {
	if l.partial == 0 {
		l.linkPartialChunk(l.empty)
		l.empty = 0
	}
	n := l.partial
	c := l.chunks[n-1]
	at := uint32(c.free) - 1
	c.used++
	l.used++
	if l.count != nil {
		l.count(+1)
	}
	c.free = c.nextFree[at]
	if c.free == 0 {
		l.unlinkPartialChunk(n)
	}
	return (n-1)*limitsPerChunk + at
}

// release decrements the reference count of limit i, and frees the limit at zero.
func (l *limitInterner) release(i uint32) {
	users := l.refCount(i)
	*users--
	if *users > 0 {
		return
	}
	if l.index != nil {
		l.index.remove(l.hashOf(*l.limitAt(i)), Ref(i+1))
	}
	n, at := i/limitsPerChunk+1, i%limitsPerChunk
	c := l.chunks[n-1]
	if c.free == 0 {
		l.linkPartialChunk(n)
	}
	c.nextFree[at], c.free = c.free, uint8(at)+1
	c.used--
	l.used--
	if l.count != nil {
		l.count(-1)
	}
	if c.used == 0 {
		l.unlinkPartialChunk(n)
		l.releaseEmptyChunk(n)
	}
}

// releaseEmptyChunk keeps an empty chunk as the spare, or frees it if there is a spare already. n is the chunk
// number + 1. When an interner with an index has no limits left, everything is freed.
func (l *limitInterner) releaseEmptyChunk(n uint32) {
	switch {
	case l.used == 0 && l.index != nil:
		l.index.close()
		there := len(l.chunks) - len(l.freedChunks)
		l.acct.release(there*chunkBytes + cap(l.chunks)*pointerBytes + cap(l.freedChunks)*4)
		l.chunks, l.freedChunks, l.index, l.empty = nil, nil, nil, 0
	case l.empty == 0:
		l.empty = n
	default:
		l.chunks[n-1] = nil
		was := cap(l.freedChunks)
		l.freedChunks = append(l.freedChunks, n-1)
		l.acct.forceReserve((cap(l.freedChunks) - was) * 4)
		l.acct.release(chunkBytes)
		if l.last/limitsPerChunk == n-1 {
			l.last = (l.empty - 1) * limitsPerChunk
		}
	}
}

func (l *limitInterner) linkPartialChunk(n uint32) {
	c := l.chunks[n-1]
	c.next, c.prev = l.partial, 0
	if l.partial != 0 {
		l.chunks[l.partial-1].prev = n
	}
	l.partial = n
}

func (l *limitInterner) unlinkPartialChunk(n uint32) {
	c := l.chunks[n-1]
	if c.prev == 0 {
		l.partial = c.next
	} else {
		l.chunks[c.prev-1].next = c.next
	}
	if c.next != 0 {
		l.chunks[c.next-1].prev = c.prev
	}
}

func (l *limitInterner) hashOf(p limit.Params) uint32 {
	binary.LittleEndian.PutUint64(l.buf[0:], uint64(p.A))
	binary.LittleEndian.PutUint64(l.buf[8:], uint64(p.B))
	binary.LittleEndian.PutUint64(l.buf[16:], uint64(p.C))
	return uint32(l.hash(l.buf[:]))
}
