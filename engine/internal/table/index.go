package table

import (
	"math/bits"
	"sync"
	"unsafe"
)

// The index finds a record by its hash, with extendible hashing. A directory maps the top bits of a 32-bit hash to
// a segment, which is a small table of lines. An entry is a word: 32 bits of the hash and the 32-bit ref. So moving
// an entry never touches its record.
//
// A line is a cache line of 8 entries, filled from the front. An entry is in its home line or, if that was full, in
// the first line after it that was not. So a search continues only past full lines. The 8 hashes of a line are
// compared without a branch. A branch for each would be mispredicted about every second time, and the processor
// could not start the next cache miss meanwhile.
//
// A segment grows by one block at a time. When it has all its blocks, it splits in two, and the blocks are divided
// between the halves. All blocks have the same size, and growth never throws one away. That matters because hashes
// are evenly distributed, so all segments grow at about the same time. With reallocation, the outgrown buffers
// would pile up until the next garbage collection.
const (
	lineWords   = 8
	blockLines  = 16
	blockWords  = blockLines * lineWords
	maxBlocks   = 8
	blockFull   = 104 // average entries per block at which a segment is full: a load factor of 81%
	blockSparse = 64  // a segment gives up a block if the others would then average fewer entries than this
	segmentFull = maxBlocks * blockFull

	// Two sibling segments are merged if together they have at most mergeBelow entries, which is far below the
	// split threshold.
	mergeBelow = 300

	// maxDepth is the maximum number of hash bits that select a segment. It leaves enough of the 32 bits to select
	// a line within the segment.
	maxDepth = 24
)

type (
	indexLine [lineWords]uint64
	block     [blockLines]indexLine
)

// Memory sizes in bytes, rounded up to the allocator's size classes.
const (
	blockBytes   = int(unsafe.Sizeof(block{}))
	segmentBytes = (int(unsafe.Sizeof(segment{})) + 15) &^ 15
	pointerBytes = int(unsafe.Sizeof(uintptr(0)))
)

// segment is the part of the index for all hashes with a common prefix, which is segment.depth bits long. It always
// has a line that is not full, so every probe terminates.
type segment struct {
	lines  uint32 // number of lines in all blocks
	count  uint32 // number of entries
	blocks [maxBlocks]*block
	next   *segment // overflow segment, for colliding hashes that a split cannot separate
	depth  uint8
}

type index struct {
	dir      []*segment // the directory, of length 2^(32−shift)
	shift    uint8
	acct     *memAccount
	segments int // number of distinct segments in dir
	deep     int // number of segments as deep as the directory; at 0 the directory can be halved

	// moved counts the entries that were moved, so that a test can limit the work of a call.
	moved int
}

// scratch holds a segment's entries during a rehash. It is pooled, because as a local variable it would enlarge the
// stack of every connection's goroutine.
type scratch [maxBlocks * blockWords]uint64

var scratches = sync.Pool{New: func() any { return new(scratch) }}

func (x *index) init(a *memAccount) {
	a.forceReserve(segmentBytes + blockBytes + pointerBytes)
	x.acct = a
	x.shift = 32
	x.dir = []*segment{{lines: blockLines, blocks: [maxBlocks]*block{new(block)}}}
	x.segments, x.deep = 1, 1
}

// close frees the memory. The index must not be used after it.
func (x *index) close() {
	n := len(x.dir) * pointerBytes
	for i := 0; i < len(x.dir); {
		s := x.dir[i]
		i += len(x.dir) >> s.depth
		for ; s != nil; s = s.next {
			n += segmentBytes + s.numBlocks()*blockBytes
		}
	}
	x.acct.release(n)
	x.dir = nil
}

func packIndexEntry(hash uint32, ref Ref) uint64 { return uint64(hash)<<32 | uint64(ref) }

// homeLine returns the line where the search for a hash begins. All hashes of a segment have the same top bits, so
// a multiplication first mixes the low bits into the high bits.
func (s *segment) homeLine(hash uint32) uint32 {
	return uint32(uint64(hash*0x9E3779B1) * uint64(s.lines) >> 32)
}

func (s *segment) lineAt(l uint32) *indexLine {
	b := s.blocks[l/blockLines%maxBlocks]
	if b == nil {
		// b is never nil. This explicit check replaces the compiler's nil check, which would read the start of the
		// block and cost a cache miss.
		return nil
	}
	return &b[l%blockLines]
}

// nextLine returns the line after l, wrapping around at the end.
func (s *segment) nextLine(l uint32) uint32 {
	l++
	if l == s.lines {
		return 0
	}
	return l
}

// probeDistance returns the number of probe steps from line a to line b, wrapping around at the end.
func (s *segment) probeDistance(a, b uint32) uint32 {
	if b < a {
		b += s.lines
	}
	return b - a
}

func (s *segment) numBlocks() int { return int(s.lines / blockLines) }

func (s *segment) isFull() bool { return s.count >= s.lines/blockLines*blockFull }

// isFull reports whether the line has no free entry, in which case a probe continues with the next line.
func (l *indexLine) isFull() bool { return l[lineWords-1] != 0 }

// shiftInMatchBit shifts the match mask m left, and sets its lowest bit if the top half of x is all ones. It
// compiles to two instructions: an add and an add-with-carry.
func shiftInMatchBit(m, x uint64) uint64 {
	_, carry := bits.Add64(x, 1<<32, 0)
	m, _ = bits.Add64(m, m, carry)
	return m
}

// matchHash returns a bitmask of the entries with the given hash. If hash is 0, empty entries match too.
func (l *indexLine) matchHash(hash uint32) uint32 {
	inverse := uint64(^hash) << 32 // XOR with this turns a matching hash into all ones
	m := shiftInMatchBit(0, l[7]^inverse)
	m = shiftInMatchBit(m, l[6]^inverse)
	m = shiftInMatchBit(m, l[5]^inverse)
	m = shiftInMatchBit(m, l[4]^inverse)
	m = shiftInMatchBit(m, l[3]^inverse)
	m = shiftInMatchBit(m, l[2]^inverse)
	m = shiftInMatchBit(m, l[1]^inverse)
	m = shiftInMatchBit(m, l[0]^inverse)
	return uint32(m)
}

// push adds an entry at the end of a line that is not full.
func (l *indexLine) push(e uint64) {
	for i := range l {
		if l[i] == 0 {
			l[i] = e
			return
		}
	}
}

// removeAt removes an entry and moves the last one of the line there.
func (l *indexLine) removeAt(i int) {
	last := lineWords - 1
	for l[last] == 0 {
		last--
	}
	l[i] = l[last]
	l[last] = 0
}

// add inserts an entry. The segment must not be full.
func (s *segment) add(e uint64) {
	l := s.homeLine(uint32(e >> 32))
	for s.lineAt(l).isFull() {
		l = s.nextLine(l)
	}
	s.lineAt(l).push(e)
	s.count++
}

// find returns the line of an entry, and its position there.
func (s *segment) find(e uint64) (l uint32, i int, ok bool) {
	for l = s.homeLine(uint32(e >> 32)); ; l = s.nextLine(l) {
		line := s.lineAt(l)
		for i := range line {
			if line[i] == e {
				return l, i, true
			}
		}
		if !line.isFull() {
			return 0, 0, false
		}
	}
}

// removeAt removes entry i from s.lineAt(gap), using backward-shift deletion. If the line was full, entries may
// have overflowed into later lines. One of them is moved back into the hole, and the process repeats for its line,
// so that no probe ends too early.
func (s *segment) removeAt(gap uint32, i int) {
	s.count--
	wasFull := s.lineAt(gap).isFull()
	s.lineAt(gap).removeAt(i)
	for l := gap; wasFull; {
		l = s.nextLine(l)
		line := s.lineAt(l)
		wasFull = line.isFull()
		for i, e := range line {
			if e != 0 && s.probeDistance(s.homeLine(uint32(e>>32)), l) >= s.probeDistance(gap, l) {
				s.lineAt(gap).push(e)
				line.removeAt(i)
				gap = l
				break
			}
		}
	}
}

// moveEntriesTo empties the segment into buf, and returns the number of entries. buf needs one spare element. Like
// insertAll, it avoids branching on each entry: growth moves every entry about seven times, and such a branch is
// mispredicted for nearly every line.
func (s *segment) moveEntriesTo(buf []uint64) (n int) {
	for _, b := range s.blocks[:s.numBlocks()] {
		for j := range b {
			for _, e := range &b[j] {
				buf[n] = e
				n += int((e | -e) >> 63)
			}
		}
		*b = block{}
	}
	s.count = 0
	return n
}

// insertAll inserts entries into an empty segment. It tracks each line's length instead of searching for a free
// position.
func (s *segment) insertAll(entries []uint64) {
	var used [maxBlocks * blockLines]uint8
	for _, e := range entries {
		l := s.homeLine(uint32(e >> 32))
		for used[l] == lineWords {
			l = s.nextLine(l)
		}
		s.lineAt(l)[used[l]%lineWords] = e
		used[l]++
	}
	s.count = uint32(len(entries))
}

// segmentFor returns the segment for a hash. Overflow segments are linked through next.
func (x *index) segmentFor(hash uint32) *segment { return x.dir[hash>>x.shift] }

// reserveEntry makes space for one more entry with this hash. If the budget is used up, it returns false and leaves
// the index valid.
func (x *index) reserveEntry(hash uint32) bool {
	for {
		s := x.segmentFor(hash)
		for ; s != nil; s = s.next {
			if !s.isFull() {
				return true
			}
			if s.numBlocks() < maxBlocks {
				return x.grow(s)
			}
		}
		s = x.segmentFor(hash)
		if s.next == nil && x.canSplit(s) {
			if !x.splitSegment(hash) {
				return false
			}
			continue
		}
		return x.addOverflowSegment(s)
	}
}

// insert adds an entry. reserveEntry must have succeeded first.
func (x *index) insert(hash uint32, ref Ref) {
	s := x.segmentFor(hash)
	for s.isFull() {
		s = s.next
	}
	s.add(packIndexEntry(hash, ref))
}

// replace repoints an entry from oldRef to newRef.
func (x *index) replace(hash uint32, oldRef, newRef Ref) {
	for s := x.segmentFor(hash); s != nil; s = s.next {
		if l, i, ok := s.find(packIndexEntry(hash, oldRef)); ok {
			s.lineAt(l)[i] = packIndexEntry(hash, newRef)
			return
		}
	}
	panic("table: a record is not in the index")
}

// remove removes an entry, and shrinks or merges segments that have become sparse.
func (x *index) remove(hash uint32, ref Ref) {
	before := (*segment)(nil)
	for s := x.segmentFor(hash); s != nil; before, s = s, s.next {
		l, i, ok := s.find(packIndexEntry(hash, ref))
		if !ok {
			continue
		}
		s.removeAt(l, i)
		switch n := s.numBlocks(); {
		case n > 1 && s.count < uint32(n-1)*blockSparse:
			x.shrink(s)
		case before != nil && s.count == 0:
			before.next = s.next
			x.acct.release(segmentBytes + n*blockBytes)
		}
		if x.segmentFor(hash).count < mergeBelow/2 {
			x.mergeSparseSegments(hash)
		}
		return
	}
	panic("table: a record is not in the index")
}

// grow adds a block to a segment.
func (x *index) grow(s *segment) bool {
	if !x.acct.tryReserve(blockBytes) {
		return false
	}
	x.rehash(s, s.numBlocks()+1)
	return true
}

func (x *index) shrink(s *segment) {
	x.rehash(s, s.numBlocks()-1)
	x.acct.release(blockBytes)
}

// rehash gives a segment n blocks and distributes its entries again.
func (x *index) rehash(s *segment, n int) {
	buf := scratches.Get().(*scratch)
	k := s.moveEntriesTo(buf[:])
	x.moved += k
	s.resize(n)
	s.insertAll(buf[:k])
	scratches.Put(buf)
}

// resize changes the number of blocks of an empty segment.
func (s *segment) resize(n int) {
	for i := range s.blocks {
		switch {
		case i >= n:
			s.blocks[i] = nil
		case s.blocks[i] == nil:
			s.blocks[i] = new(block)
		}
	}
	s.lines = uint32(n) * blockLines
}

// canSplit reports whether the next hash bit would separate the entries of s, and the directory may grow to that
// depth. Growth is bounded so that skewed hashes, as in tests, cannot blow up the directory.
func (x *index) canSplit(s *segment) bool {
	if s.depth >= maxDepth || (uint8(32)-x.shift == s.depth && 2*len(x.dir) > 16*x.segments+64) {
		return false
	}
	ones := s.countWithSplitBit()
	return ones != 0 && ones != int(s.count)
}

// countWithSplitBit counts the entries in which the hash bit used by the next split is set.
func (s *segment) countWithSplitBit() (n int) {
	shift := (63 - s.depth) % 64
	for i := range s.numBlocks() {
		for j := range s.blocks[i] {
			for _, e := range &s.blocks[i][j] {
				n += int(e >> shift & 1)
			}
		}
	}
	return n
}

// blocksFor returns the number of blocks needed for n+1 entries.
func blocksFor(n int) int { return min(n/blockFull+1, maxBlocks) }

// splitSegment splits the full segment for hash in two, by the next hash bit. It returns false if the budget is
// used up.
func (x *index) splitSegment(hash uint32) bool {
	s := x.segmentFor(hash)
	ones := s.countWithSplitBit()
	left, right := blocksFor(int(s.count)-ones), blocksFor(ones)
	need := segmentBytes + (left+right-maxBlocks)*blockBytes
	double := uint8(32)-x.shift == s.depth
	if double {
		need += len(x.dir) * pointerBytes
	}
	if !x.acct.tryReserve(need) {
		return false
	}
	if double {
		x.doubleDirectory()
	}

	buf := scratches.Get().(*scratch)
	defer scratches.Put(buf)
	n := s.moveEntriesTo(buf[:])
	x.moved += n
	zeros := 0 // partition buf: entries whose split bit is 0 come first
	for i, e := range buf[:n] {
		buf[i], buf[zeros] = buf[zeros], e
		zeros += int(^e >> (63 - s.depth) & 1)
	}
	r := &segment{depth: s.depth + 1}
	s.depth++
	copy(r.blocks[:right], s.blocks[min(left, maxBlocks):])
	s.resize(left)
	r.resize(right)
	s.insertAll(buf[:zeros])
	r.insertAll(buf[zeros:n])

	// The directory entries for s are consecutive. The second half now belongs to r.
	lo, width := x.directoryRange(hash, s.depth-1)
	for i := lo + width/2; i < lo+width; i++ {
		x.dir[i] = r
	}
	x.segments++
	if s.depth == 32-x.shift {
		x.deep += 2
	}
	return true
}

// directoryRange returns the range of directory entries that share a prefix with hash. depth is the prefix length
// in bits.
func (x *index) directoryRange(hash uint32, depth uint8) (lo, width int) {
	width = len(x.dir) >> depth
	return int(hash>>x.shift) &^ (width - 1), width
}

func (x *index) doubleDirectory() {
	dir := make([]*segment, 2*len(x.dir))
	for i, s := range x.dir {
		dir[2*i], dir[2*i+1] = s, s
	}
	x.dir = dir
	x.shift--
	x.deep = 0
}

// addOverflowSegment chains a new segment to s, which cannot be split. This slows lookups, but is unavoidable with
// colliding hashes.
func (x *index) addOverflowSegment(s *segment) bool {
	if !x.acct.tryReserve(segmentBytes + blockBytes) {
		return false
	}
	n := &segment{next: s.next, depth: s.depth}
	n.resize(1)
	s.next = n
	return true
}

// mergeSparseSegments merges the segment for hash with its sibling for as long as both are sparse. It halves the
// directory when no segment needs the full depth.
func (x *index) mergeSparseSegments(hash uint32) {
	for {
		s := x.segmentFor(hash)
		if s.depth == 0 {
			return
		}
		lo, width := x.directoryRange(hash, s.depth)
		other := x.dir[lo^width]
		if other.depth != s.depth || other.next != nil || s.count+other.count > mergeBelow {
			return
		}
		buf := scratches.Get().(*scratch)
		have := s.numBlocks() + other.numBlocks()
		n := s.moveEntriesTo(buf[:])
		n += other.moveEntriesTo(buf[n:])
		x.moved += n
		s.resize(blocksFor(n))
		s.insertAll(buf[:n])
		scratches.Put(buf)
		x.acct.release(segmentBytes + (have-s.numBlocks())*blockBytes)

		if s.depth == 32-x.shift {
			x.deep -= 2
		}
		s.depth--
		lo, width = x.directoryRange(hash, s.depth)
		for i := lo; i < lo+width; i++ {
			x.dir[i] = s
		}
		x.segments--
		for x.deep == 0 {
			x.halveDirectory()
		}
	}
}

func (x *index) halveDirectory() {
	n := len(x.dir) / 2
	dir := make([]*segment, n)
	x.shift++
	for i := range dir {
		dir[i] = x.dir[2*i]
		if dir[i].depth == 32-x.shift {
			x.deep++
		}
	}
	x.dir = dir
	x.acct.release(n * pointerBytes)
}

// lookup returns the first ref with this hash for which match(ref) is true, or NoRef.
func (x *index) lookup(hash uint32, match func(Ref) bool) Ref {
	for s := x.segmentFor(hash); s != nil; s = s.next {
		for l := s.homeLine(hash); ; l = s.nextLine(l) {
			line := s.lineAt(l)
			for m := line.matchHash(hash); m != 0; m &= m - 1 {
				if ref := Ref(line[bits.TrailingZeros32(m)%lineWords]); ref != NoRef && match(ref) {
					return ref
				}
			}
			if !line.isFull() {
				break
			}
		}
	}
	return NoRef
}
