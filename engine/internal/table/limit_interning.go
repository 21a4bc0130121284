package table

import (
	"encoding/binary"
	"unsafe"

	"github.com/stint-dev/stint/engine/limit"
)

// limitsPerChunk is how many limits are stored together. A table with at most this many searches them one by one,
// and otherwise uses an index.
const limitsPerChunk = 16

// chunk has limits. Each chunk has its own list of free places, so no list leads into a chunk that was freed.
type chunk struct {
	params    [limitsPerChunk]limit.Params
	refCounts [limitsPerChunk]uint32 // number of records with this limit; 0: the place is free
	nextFree  [limitsPerChunk]uint8  // for a free place: the next one + 1; 0: none

	next, prev uint32 // chunks with both free and used places, + 1; 0: the end
	free       uint8  // a free place + 1; 0: none
	used       uint8  // places with users
}

const chunkBytes = int(unsafe.Sizeof(chunk{}))

// limitInterner stores each different limit of a table once and counts its users. So a record has 4 bytes instead of
// 24: the number of the chunk times limitsPerChunk, plus the place there. Chunks are freed and their numbers
// reused. If every key has its own limit, the memory follows the number of keys at the time. After a peak, 12
// bytes remain for each former chunk until the last limit goes.
type limitInterner struct {
	chunks      []*chunk // nil: freed
	acct        *memAccount
	hash        func([]byte) uint64
	freedChunks []uint32 // numbers of freed chunks
	index       *index   // of numbers + 1; nil while one chunk is enough
	partial     uint32   // first chunk with both free and used places, + 1
	empty       uint32   // a chunk without users + 1, kept so that a limit that comes and goes makes no garbage; 0: none
	used        int      // numbers with users
	last        uint32   // the last one that was asked for, because the next one is usually the same; its chunk exists while used > 0
	buf         [24]byte
	count       func(n int32) // Options.CountLimits
}

func (l *limitInterner) at(i uint32) *limit.Params {
	return &l.chunks[i/limitsPerChunk].params[i%limitsPerChunk]
}

func (l *limitInterner) refCount(i uint32) *uint32 {
	return &l.chunks[i/limitsPerChunk].refCounts[i%limitsPerChunk]
}

// intern returns the number of a limit, with one more user. It returns false if the budget is used up.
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
	*l.at(i), *l.refCount(i) = p, 1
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
	if *l.at(l.last) == p && *l.refCount(l.last) > 0 {
		return l.last, true
	}
	if l.index != nil {
		ref := l.index.lookup(l.hashOf(p), func(r Ref) bool { return *l.at(uint32(r) - 1) == p })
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

// addChunk adds an empty chunk, and with the second one the index.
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
			// All places are used, or there would be no need to grow. One block has room for all of them,
			// even if all hashes are equal.
			l.index.insert(l.hashOf(l.chunks[0].params[i]), Ref(i+1))
		}
	}
	return true
}

// allocSlot returns the number of a free place. There must be one.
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

// release removes one user of a limit.
func (l *limitInterner) release(i uint32) {
	users := l.refCount(i)
	*users--
	if *users > 0 {
		return
	}
	if l.index != nil {
		l.index.remove(l.hashOf(*l.at(i)), Ref(i+1))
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

// releaseEmptyChunk keeps one chunk without users and frees any other.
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
