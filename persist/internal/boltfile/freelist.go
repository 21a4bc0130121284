package boltfile

import "fmt"

// freelist locates the list of free page IDs in the file. bbolt trusts the list: if it includes a page in use, the
// next transaction overwrites that page.
type freelist struct {
	pageCount uint64 // number of pages that the list occupies
	off       int64  // file offset of the first page ID
	count     uint64 // number of page IDs
}

// openFreelist reads the freelist's page header. It checks the page's ID and type, and that the list fits in its
// pages.
func (f *File) openFreelist() (freelist, error) {
	id := f.freelist
	if id < 2 || id >= f.pages {
		return freelist{}, fmt.Errorf("%w: freelist page %d is out of range (%d pages)", ErrDamaged, id, f.pages)
	}
	l := freelist{off: int64(id)*f.pageSize + headerSize}
	var h [headerSize + idSize]byte
	if _, err := f.r.ReadAt(h[:], l.off-headerSize); err != nil {
		return freelist{}, fmt.Errorf("read the list of free pages: %w", err)
	}
	l.pageCount = uint64(native.Uint32(h[12:])) + 1
	switch flags := native.Uint16(h[8:]); {
	case native.Uint64(h[:]) != id:
		return freelist{}, fmt.Errorf("%w: freelist page %d has the wrong page ID %d in its header", ErrDamaged, id, native.Uint64(h[:]))
	case flags != flagFree:
		return freelist{}, fmt.Errorf("%w: page %d is of type %#x where the list of free pages is expected", ErrDamaged, id, flags)
	case l.pageCount > f.pages-id:
		return freelist{}, fmt.Errorf("%w: the list of free pages extends past the end of the database", ErrDamaged)
	}
	capacity := (l.pageCount*uint64(f.pageSize) - headerSize) / idSize
	l.count = uint64(native.Uint16(h[10:]))
	if l.count == longList {
		l.count = native.Uint64(h[headerSize:])
		l.off += idSize
		capacity--
	}
	if l.count > capacity {
		return freelist{}, fmt.Errorf("%w: the list of free pages has %d entries, but space for only %d", ErrDamaged, l.count, capacity)
	}
	return l, nil
}

// checkFreelist validates the free page IDs, after all reachable pages have been marked. Each ID must be an unused
// page within the file, and the IDs must strictly ascend, which rules out duplicates.
func (s *scanner) checkFreelist() error {
	last := uint64(1) // the meta pages are never free
	buf := make([]byte, min(s.f.free.count*idSize, wholePage))
	for at := uint64(0); at < s.f.free.count*idSize; at += uint64(len(buf)) {
		buf = buf[:min(s.f.free.count*idSize-at, wholePage)]
		if _, err := s.f.r.ReadAt(buf, s.f.free.off+int64(at)); err != nil {
			return fmt.Errorf("read the list of free pages: %w", err)
		}
		for b := buf; len(b) > 0; b = b[idSize:] {
			id := native.Uint64(b)
			switch {
			case id <= last:
				return fmt.Errorf("%w: the list of free pages is out of order: page %d after %d", ErrDamaged, id, last)
			case id >= s.f.pages:
				return fmt.Errorf("%w: free page %d is out of range (%d pages)", ErrDamaged, id, s.f.pages)
			case s.isUsed(id):
				return fmt.Errorf("%w: page %d is in use and on the list of free pages", ErrDamaged, id)
			}
			last = id
		}
	}
	return nil
}
