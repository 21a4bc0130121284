// Package boltfile reads a possibly corrupt bbolt database safely, and writes a new database with few allocations.
//
// bbolt maps its file into memory and trusts the pages. A corrupt page makes it panic, read past the end of the
// file (which kills the process), or loop forever. A server must instead report a corrupt state file with a clear
// error. So everything that reads a state file uses this package, and bbolt opens an existing file for writing only
// after a Scan has passed.
//
// The package checks both meta pages with their checksums, and the type, ID, length, position and order of every
// reachable page and element. It also checks that no page is reached twice (which bounds the running time), and
// that the freelist includes no page in use. It does not check values. A File is not safe for concurrent use.
package boltfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
)

// Errors of Open and Scan.
var (
	// ErrNotBolt: the file has no meta page of bbolt.
	ErrNotBolt = errors.New("not a bbolt database")
	// ErrDamaged: the structure of a bbolt database is corrupt.
	ErrDamaged = errors.New("corrupt bbolt database")
)

// The layout of a bbolt file, version 2. Numbers are in the byte order of the machine.
const (
	magic   = 0xED0CDAED
	version = 2

	headerSize  = 16 // page header, in bytes: ID (8), flags (2), count (2), overflow (4)
	elementSize = 16 // branch element: key offset (4), key size (4), page ID (8); leaf element: flags, key offset, key size, value size (4 each)
	metaSize    = 64 // without the page header
	bucketSize  = 16 // bucket header: root page ID (8), sequence (8); an inline page may follow

	flagBranch = 0x01
	flagLeaf   = 0x02
	flagMeta   = 0x04
	flagFree   = 0x10

	flagBucket = 0x01 // flag of a leaf element, not of a page

	noFreelist = ^uint64(0) // freelist page ID meaning that no freelist is stored
	longList   = 0xFFFF     // sentinel in a freelist's count field: the real count is stored as the first element
	idSize     = 8          // size of a page ID in bytes

	minPageSize     = 512
	maxPageSize     = 1 << 16
	defaultPageSize = 4096
)

var native = binary.NativeEndian

type meta struct {
	pageSize int64
	root     uint64 // page of the root bucket
	freelist uint64
	pages    uint64 // high-water mark: pages with this ID or higher hold no committed data
	txid     uint64
}

// File is a read-only view of a database as of its newest transaction.
type File struct {
	r io.ReaderAt
	meta
	free freelist
}

// Open reads the two meta pages and the freelist header of a file of the given size in bytes. That takes three
// small reads.
//
// If one meta page is invalid, bbolt falls back to the other, which may silently roll back the last transaction.
// Open requires both to be valid. A meta page fits in one sector, so an invalid one means corruption, not a torn
// write.
func Open(r io.ReaderAt, size int64) (_ *File, err error) {
	a, errA := readMeta(r, size, 0, 0)
	second := int64(defaultPageSize)
	if errA == nil {
		second = a.pageSize
	}
	b, errB := readMeta(r, size, second, 1)
	switch {
	case errA != nil && errB != nil && errors.Is(errA, ErrNotBolt) && errors.Is(errB, ErrNotBolt):
		return nil, ErrNotBolt
	case errA != nil:
		return nil, fmt.Errorf("%w: the first meta page: %s", ErrDamaged, metaErrorText(errA))
	case errB != nil:
		return nil, fmt.Errorf("%w: the second meta page: %s", ErrDamaged, metaErrorText(errB))
	case a.pageSize != b.pageSize:
		return nil, fmt.Errorf("%w: the meta pages disagree on the page size", ErrDamaged)
	}
	m := a
	if b.txid > a.txid {
		m = b
	}
	switch {
	case m.pages < 3 || m.pages > uint64(size/m.pageSize):
		return nil, fmt.Errorf("%w: %d pages of %d bytes are in use, the file has %d bytes: it was truncated", ErrDamaged, m.pages, m.pageSize, size)
	case m.root < 2 || m.root >= m.pages:
		return nil, fmt.Errorf("%w: root page %d is out of range (%d pages)", ErrDamaged, m.root, m.pages)
	}
	f := &File{r: r, meta: m}
	if m.freelist != noFreelist {
		f.free, err = f.openFreelist()
		if err != nil {
			return nil, err
		}
	}
	return f, nil
}

func metaErrorText(err error) string {
	if errors.Is(err, ErrNotBolt) {
		return "not a meta page"
	}
	return err.Error()
}

func readMeta(r io.ReaderAt, size, off int64, slot uint64) (meta, error) {
	var buf [headerSize + metaSize]byte
	if off+int64(len(buf)) > size {
		return meta{}, ErrNotBolt
	}
	if _, err := r.ReadAt(buf[:], off); err != nil {
		return meta{}, err
	}
	b := buf[headerSize:]
	if native.Uint32(b) != magic {
		return meta{}, ErrNotBolt
	}
	if metaChecksum(b) != native.Uint64(b[metaSize-8:]) {
		return meta{}, errors.New("its checksum is wrong")
	}
	m := meta{
		pageSize: int64(native.Uint32(b[8:])),
		root:     native.Uint64(b[16:]),
		freelist: native.Uint64(b[32:]),
		pages:    native.Uint64(b[40:]),
		txid:     native.Uint64(b[48:]),
	}
	switch {
	case native.Uint32(b[4:]) != version:
		return meta{}, fmt.Errorf("it is of bbolt format %d, not %d", native.Uint32(b[4:]), version)
	case native.Uint64(buf[:]) != slot || native.Uint16(buf[8:]) != flagMeta:
		return meta{}, errors.New("its page header is wrong")
	case m.txid%2 != slot:
		return meta{}, errors.New("its transaction ID belongs to the other meta page")
	case m.pageSize < minPageSize || m.pageSize > maxPageSize || m.pageSize&(m.pageSize-1) != 0:
		return meta{}, fmt.Errorf("invalid page size of %d bytes", m.pageSize)
	}
	return m, nil
}

// FreeList is where the list of free pages begins in the file, in bytes, or 0 if there is none.
func (f *File) FreeList() int64 {
	if !f.ListsFree() {
		return 0
	}
	return int64(f.freelist) * f.pageSize
}

// metaChecksum returns the checksum of a meta page. b starts after the page header.
func metaChecksum(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b[:metaSize-8])
	return h.Sum64()
}

// ListsFree reports whether the file stores a freelist. Without one, bbolt scans the file for free pages.
func (f *File) ListsFree() bool { return f.freelist != noFreelist }

// Transaction is the number of the newest transaction.
func (f *File) Transaction() uint64 { return f.txid }

// Used returns the size of the database in bytes, up to its high-water mark. The rest of the file holds no
// committed data.
func (f *File) Used() int64 { return int64(f.pages) * f.pageSize }

// Value is the location of a value in the file.
type Value struct {
	Offset int64
	Size   int
}

// Read reads a value into dst, which grows if necessary, and returns it.
func (f *File) Read(v Value, dst []byte) ([]byte, error) {
	if cap(dst) < v.Size {
		dst = make([]byte, v.Size)
	}
	dst = dst[:v.Size]
	if _, err := f.r.ReadAt(dst, v.Offset); err != nil {
		return nil, fmt.Errorf("read %d bytes at %d: %w", v.Size, v.Offset, err)
	}
	return dst, nil
}
