package boltfile

import (
	"bytes"
	"fmt"
)

const (
	// maxDepth is the tree height that a scan allows for. Even with two elements per page, such a tree would fill
	// any disk. The enforced limit is 2*maxDepth, for the root tree and a bucket's tree together. An inline
	// bucket counts as one level.
	maxDepth = 32
	// maxKey is the maximum length of a bucket name or key, in bytes.
	maxKey = 64
	// wholePage is the size in bytes of the largest page that is read in one call, overflow pages included. Larger
	// pages hold large values, so only their element headers and keys are read.
	wholePage = 64 << 10
)

// Scan visits every key of every bucket, in the order of bucket names and then keys, and verifies the page
// structure and the freelist. Buckets within buckets, and names or keys of more than 64 bytes, count as corruption.
// The bytes passed to visit are valid during the call only. An error from visit ends the scan and is returned
// unchanged.
func (f *File) Scan(visit func(bucket, key []byte, v Value) error) error {
	s := scanner{f: f, used: make([]uint64, f.pages/64+1), visit: visit}
	if f.ListsFree() {
		// Mark the freelist's own pages first, so that a tree that refers to them is reported as corrupt.
		if err := s.markUsed(f.freelist, f.free.pageCount); err != nil {
			return err
		}
	}
	if err := s.walkTree(f.root, 0); err != nil {
		return err
	}
	return s.checkFreelist()
}

// scanner holds the state of one Scan.
type scanner struct {
	f      *File
	used   []uint64 // one bit for each page
	visit  func(bucket, key []byte, v Value) error
	bucket []byte // name of the current bucket; nil: the root
	bufs   [2 * maxDepth][]byte

	// The last key read in the current bucket, and whether it came from a leaf page.
	last []byte
	leaf bool
	buf  [maxKey]byte
}

// page is a page with its overflow pages, or an inline page within a bucket's value.
type page struct {
	name   string // used in error messages
	off    int64  // file offset
	size   int64  // bytes
	branch bool
	count  int
	head   []byte // the start of the page, including at least all element headers
}

func (s *scanner) walkTree(id uint64, depth int) error {
	if depth >= len(s.bufs) {
		return fmt.Errorf("%w: page %d: the tree is too deep", ErrDamaged, id)
	}
	p, err := s.loadPage(id, depth)
	if err != nil {
		return err
	}
	if p.count == 0 && (p.branch || len(s.last) > 0) {
		// Only the root of an empty bucket has no elements.
		return fmt.Errorf("%w: %s has no elements", ErrDamaged, p.name)
	}
	if !p.branch {
		return s.walkLeaf(p, depth)
	}
	for i := range p.count {
		child, err := s.readBranchElement(p, i)
		if err != nil {
			return err
		}
		if err := s.walkTree(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// loadPage reads and checks a page, and marks it and its overflow pages as used.
func (s *scanner) loadPage(id uint64, depth int) (page, error) {
	f := s.f
	if id < 2 || id >= f.pages {
		return page{}, fmt.Errorf("%w: referenced page %d is out of range (%d pages)", ErrDamaged, id, f.pages)
	}
	off := int64(id) * f.pageSize
	var h [headerSize]byte
	if _, err := f.r.ReadAt(h[:], off); err != nil {
		return page{}, fmt.Errorf("read page %d: %w", id, err)
	}
	if got := native.Uint64(h[:]); got != id {
		return page{}, fmt.Errorf("%w: page %d has the wrong page ID %d in its header", ErrDamaged, id, got)
	}
	run := uint64(native.Uint32(h[12:])) + 1
	if run > f.pages-id {
		return page{}, fmt.Errorf("%w: page %d extends past the end of the database", ErrDamaged, id)
	}
	if err := s.markUsed(id, run); err != nil {
		return page{}, err
	}
	return s.readElements(fmt.Sprintf("page %d", id), h, off, int64(run)*f.pageSize, depth)
}

// markUsed marks pageCount pages, starting at id, as used. It fails if a page is already marked.
func (s *scanner) markUsed(id, pageCount uint64) error {
	for i := id; i < id+pageCount; i++ {
		if s.isUsed(i) {
			return fmt.Errorf("%w: page %d is referred to twice", ErrDamaged, i)
		}
		s.used[i/64] |= 1 << (i % 64)
	}
	return nil
}

func (s *scanner) isUsed(id uint64) bool { return s.used[id/64]&(1<<(id%64)) != 0 }

// readElements reads the elements of a page whose header is h.
func (s *scanner) readElements(name string, h [headerSize]byte, off, size int64, depth int) (page, error) {
	p := page{name: name, off: off, size: size, count: int(native.Uint16(h[10:]))}
	switch flags := native.Uint16(h[8:]); flags {
	case flagBranch:
		p.branch = true
	case flagLeaf:
	default:
		return page{}, fmt.Errorf("%w: %s is of type %#x where data is expected", ErrDamaged, name, flags)
	}
	want := int64(headerSize + p.count*elementSize)
	if want > size {
		return page{}, fmt.Errorf("%w: %s: %d elements do not fit in the page", ErrDamaged, name, p.count)
	}
	if size <= wholePage {
		want = size
	}
	if int64(cap(s.bufs[depth])) < want {
		s.bufs[depth] = make([]byte, want)
	}
	p.head = s.bufs[depth][:want]
	if _, err := s.f.r.ReadAt(p.head, off); err != nil {
		return page{}, fmt.Errorf("read %s: %w", name, err)
	}
	return p, nil
}

func (s *scanner) readBranchElement(p page, i int) (child uint64, err error) {
	at := headerSize + i*elementSize
	e := p.head[at:]
	pos := int64(at) + int64(native.Uint32(e))
	if i == 0 && pos != p.dataOffset() {
		return 0, fmt.Errorf("%w: %s: its number of elements is wrong", ErrDamaged, p.name)
	}
	return native.Uint64(e[8:]), s.readKey(p, pos, native.Uint32(e[4:]), 0, false)
}

// dataOffset returns the offset at which a page's keys and values begin, right after the elements. Comparing it
// with the first key's position detects a corrupt element count.
func (p page) dataOffset() int64 { return int64(headerSize + p.count*elementSize) }

// readKey reads the key at pos of the page into s.last. It checks that the key and a value of vsize bytes lie
// between the elements and the end of the page, and that keys ascend. The key of a branch element is also the lower
// bound for the keys in its subtree.
func (s *scanner) readKey(p page, pos int64, ksize, vsize uint32, leaf bool) error {
	if ksize == 0 || ksize > maxKey {
		return fmt.Errorf("%w: %s: invalid key length of %d bytes", ErrDamaged, p.name, ksize)
	}
	if pos < p.dataOffset() || pos+int64(ksize)+int64(vsize) > p.size {
		return fmt.Errorf("%w: %s: an element lies outside the page's data area", ErrDamaged, p.name)
	}
	key := s.buf[:ksize]
	if pos+int64(ksize) <= int64(len(p.head)) {
		copy(key, p.head[pos:])
	} else if _, err := s.f.r.ReadAt(key, p.off+pos); err != nil {
		return fmt.Errorf("read a key of %s: %w", p.name, err)
	}
	if c := bytes.Compare(s.last, key); c > 0 || (c == 0 && s.leaf) {
		return fmt.Errorf("%w: %s: keys out of order", ErrDamaged, p.name)
	}
	s.last, s.leaf = append(s.last[:0], key...), leaf
	return nil
}

func (s *scanner) walkLeaf(p page, depth int) error {
	next := p.dataOffset()
	for i := range p.count {
		at := headerSize + i*elementSize
		e := p.head[at:]
		flags, ksize, vsize := native.Uint32(e), native.Uint32(e[8:]), native.Uint32(e[12:])
		pos := int64(at) + int64(native.Uint32(e[4:]))
		if pos != next {
			return fmt.Errorf("%w: %s: element %d of %d does not start where the previous element ends", ErrDamaged, p.name, i, p.count)
		}
		next += int64(ksize) + int64(vsize)
		err := s.readKey(p, pos, ksize, vsize, true)
		if err != nil {
			return err
		}
		v := Value{Offset: p.off + pos + int64(ksize), Size: int(vsize)}
		switch {
		case s.bucket != nil && flags == 0:
			err = s.visit(s.bucket, s.last, v)
		case s.bucket == nil && flags == flagBucket:
			err = s.walkBucket(p, v, depth)
		default:
			err = fmt.Errorf("%w: %s: unexpected element type %d", ErrDamaged, p.name, flags)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// walkBucket scans the bucket named s.last. v holds the ID of the bucket's root page, or 0 followed by an inline
// page.
func (s *scanner) walkBucket(p page, v Value, depth int) error {
	if v.Size < bucketSize {
		return fmt.Errorf("%w: %s: a bucket value of %d bytes is too short", ErrDamaged, p.name, v.Size)
	}
	var b [bucketSize + headerSize]byte
	if _, err := s.f.r.ReadAt(b[:min(v.Size, len(b))], v.Offset); err != nil {
		return fmt.Errorf("read a bucket of %s: %w", p.name, err)
	}
	s.bucket, s.last, s.leaf = s.last, nil, false
	defer func() { s.bucket, s.last, s.leaf = nil, s.bucket, true }()
	if root := native.Uint64(b[:]); root != 0 {
		return s.walkTree(root, depth+1)
	}
	if v.Size < len(b) {
		return fmt.Errorf("%w: %s: a bucket value of %d bytes is too short", ErrDamaged, p.name, v.Size)
	}
	if depth+1 >= len(s.bufs) {
		return fmt.Errorf("%w: %s: the tree is too deep", ErrDamaged, p.name)
	}
	h := [headerSize]byte(b[bucketSize:])
	in, err := s.readElements("a bucket within "+p.name, h, v.Offset+bucketSize, int64(v.Size-bucketSize), depth+1)
	if err != nil {
		return err
	}
	if in.branch {
		return fmt.Errorf("%w: %s: an inline bucket contains a branch page", ErrDamaged, p.name)
	}
	return s.walkLeaf(in, depth+1)
}
