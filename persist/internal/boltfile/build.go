package boltfile

import (
	"bytes"
	"fmt"
	"io"
	"slices"
)

const (
	// LeafOverhead is how many bytes a Builder adds to a key and its value, before it rounds up to whole pages.
	LeafOverhead = headerSize + elementSize

	// fanout is the number of elements that fit in a branch page, even with keys of the maximum length.
	fanout = (defaultPageSize - headerSize) / (elementSize + maxKey)
)

// Builder writes a new database with one bucket of large values, from front to back. bbolt itself would allocate
// the pages of each transaction anew, and write the last values again in the next transaction. A Builder reuses one
// buffer.
//
// Each value gets a leaf of its own. The file is not a valid database until Finish has returned nil, and is not
// fsynced.
type Builder struct {
	w      io.WriterAt
	next   uint64 // ID of the next page to write
	leaves []child
	buf    []byte
}

// child is an element of a branch page.
type child struct {
	key  []byte // lowest key in the child's subtree
	page uint64
}

// NewBuilder begins a database in an empty file.
func NewBuilder(w io.WriterAt) *Builder {
	return &Builder{w: w, next: 2} // pages 0 and 1 are the meta pages
}

// Add writes a value. Keys must ascend.
func (b *Builder) Add(key, value []byte) error {
	ascends := len(b.leaves) == 0 || bytes.Compare(b.leaves[len(b.leaves)-1].key, key) < 0
	if len(key) == 0 || len(key) > maxKey || !ascends {
		return fmt.Errorf("the key %q is out of order, or does not have 1 to %d bytes", key, maxKey)
	}
	page, err := b.writeLeaf(0, key, value)
	b.leaves = append(b.leaves, child{bytes.Clone(key), page})
	return err
}

// Finish completes the database, with all added values in the named bucket. At least one value must have been
// added.
func (b *Builder) Finish(bucket string) error {
	level := b.leaves
	if len(level) == 0 {
		return fmt.Errorf("the bucket %q has no values", bucket)
	}
	for len(level) > 1 {
		var parents []child
		for children := range slices.Chunk(level, fanout) {
			page, err := b.writeBranch(children)
			if err != nil {
				return err
			}
			parents = append(parents, child{children[0].key, page})
		}
		level = parents
	}
	var header [bucketSize]byte
	native.PutUint64(header[:], level[0].page)
	root, err := b.writeLeaf(flagBucket, []byte(bucket), header[:])
	if err != nil {
		return err
	}
	return b.writeMetas(root)
}

func (b *Builder) writeLeaf(flags uint32, key, value []byte) (page uint64, err error) {
	p := b.beginPage(b.next, flagLeaf, 1)
	p = native.AppendUint32(p, flags)
	p = native.AppendUint32(p, elementSize) // offset from the element to its key
	p = native.AppendUint32(p, uint32(len(key)))
	p = native.AppendUint32(p, uint32(len(value)))
	p = append(p, key...)
	p = append(p, value...)
	return b.appendPage(p)
}

func (b *Builder) writeBranch(children []child) (page uint64, err error) {
	p := b.beginPage(b.next, flagBranch, len(children))
	toKey := len(children) * elementSize
	for _, c := range children {
		p = native.AppendUint32(p, uint32(toKey))
		p = native.AppendUint32(p, uint32(len(c.key)))
		p = native.AppendUint64(p, c.page)
		toKey += len(c.key) - elementSize
	}
	for _, c := range children {
		p = append(p, c.key...)
	}
	return b.appendPage(p)
}

// writeMetas writes both meta pages. They describe the same tree, with transaction IDs 0 and 1.
func (b *Builder) writeMetas(root uint64) error {
	for slot := range uint64(2) {
		p := b.beginPage(slot, flagMeta, 0)
		for _, v := range []uint32{magic, version, defaultPageSize, 0} { // 0 is the flags field
			p = native.AppendUint32(p, v)
		}
		for _, v := range []uint64{root, 0, noFreelist, b.next, slot} { // 0 is the root bucket's sequence
			p = native.AppendUint64(p, v)
		}
		p = native.AppendUint64(p, metaChecksum(p[headerSize:]))
		if _, err := b.writePage(slot, p); err != nil {
			return err
		}
	}
	return nil
}

// beginPage resets the buffer and appends a page header. writePage fills in the overflow count later.
func (b *Builder) beginPage(id uint64, flags uint16, count int) []byte {
	p := native.AppendUint64(b.buf[:0], id)
	p = native.AppendUint16(p, flags)
	p = native.AppendUint16(p, uint16(count))
	return native.AppendUint32(p, 0)
}

// appendPage writes a page at the end of the file, and returns its number.
func (b *Builder) appendPage(p []byte) (page uint64, err error) {
	page = b.next
	run, err := b.writePage(page, p)
	b.next += run
	return page, err
}

// writePage pads p to a multiple of the page size, writes it at page id, and returns the number of pages written.
func (b *Builder) writePage(id uint64, p []byte) (pageCount uint64, err error) {
	var zeros [defaultPageSize]byte
	pageCount = uint64(len(p)+defaultPageSize-1) / defaultPageSize
	b.buf = append(p, zeros[:int(pageCount)*defaultPageSize-len(p)]...)
	native.PutUint32(b.buf[12:], uint32(pageCount-1))
	_, err = b.w.WriteAt(b.buf, int64(id)*defaultPageSize)
	return pageCount, err
}
