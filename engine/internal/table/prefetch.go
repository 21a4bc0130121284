package table

import "math/bits"

// Probe describes an upcoming lookup, for Prefetch.
type Probe struct {
	Table *Table // may be nil
	Hash  uint64

	line        *indexLine
	first, last *byte // first and last byte of the record's slot, which may span two cache lines
}

// Prefetch loads the index line, the likely record and the likely limit of each probe into the cache. The
// caller must store the result, or the compiler may drop the loads.
//
// Cache misses overlap only if the loads are few instructions apart. So each level has one loop that computes
// addresses, and one that only loads.
func Prefetch(probes []Probe) (sum uint64) {
	sum = prefetchLines(probes)
	for i := range probes {
		p := &probes[i]
		if p.line == nil {
			continue
		}
		m := p.line.matchHash(uint32(p.Hash))
		if ref := Ref(p.line[bits.TrailingZeros32(m)%lineWords]); m != 0 && ref != NoRef {
			rec, size := p.Table.slab.slot(ref), p.Table.slab.pages[ref>>refBits].slotSize()
			p.first, p.last = &rec[0], &rec[size-1]
		}
	}
	for i := range probes {
		if p := &probes[i]; p.first != nil {
			sum += uint64(*p.first + *p.last)
			if l := &p.Table.limits; l.used > 0 {
				sum += uint64(l.limitAt(l.last).A)
			}
		}
	}
	return sum
}

// prefetchLines finds and loads the home line of each probe.
func prefetchLines(probes []Probe) (sum uint64) {
	for i := range probes {
		if p := &probes[i]; p.Table != nil {
			s := p.Table.index.segmentFor(uint32(p.Hash))
			p.line = s.lineAt(s.homeLine(uint32(p.Hash)))
		}
	}
	for i := range probes {
		if p := &probes[i]; p.line != nil {
			sum += p.line[0]
		}
	}
	return sum
}
