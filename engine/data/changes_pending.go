package data

import "math"

// pendingChanges are the changes of a Value with borrowed pages that were recorded, but not made. Reads translate ranks
// through them, so a command or a short transaction copies no page, and only the commit changes the tree.
type pendingChanges struct {
	changes []change // oldest first. Their bytes are in Changes, or in those of the Value that lent the pages
	n, size int      // by how many rows and bytes the value differs from its pages
	added   int      // bytes of all new rows
	hasRun  bool
}

// Each read walks all pending changes and scans their rows. Above these bounds, copying the pages is cheaper.
const (
	maxPendingChanges = 16
	maxPendingBytes   = pageBytes
)

// defersChanges reports whether the next change becomes pending.
func (v *Value) defersChanges() bool { return v.borrowed && v.Record }

// deferChange adds a change that note has just recorded.
func (v *Value) deferChange(c change) {
	removed := v.sizeOfRows(c.rank, c.remove)
	c.b = v.Changes[len(v.Changes)-len(c.b):]
	p := &v.pending
	p.changes = append(p.changes, c)
	p.n += c.n*c.times - c.remove
	p.size += len(c.b)*c.times - removed
	p.added += len(c.b)
	p.hasRun = p.hasRun || c.times > 1
}

// applyPendingIfNeeded must precede each use of the rows. It makes the pending changes if reads cannot see through them, or
// only slowly. It does not follow a change, so that the last change of a command copies no page, however large it is.
func (v *Value) applyPendingIfNeeded() {
	p := &v.pending
	if len(p.changes) > maxPendingChanges || p.added > maxPendingBytes || p.hasRun || !v.Record {
		v.applyPending()
	}
}

// applyPending makes the pending changes. Without any it writes nothing, because readers share committed values.
func (v *Value) applyPending() {
	changes := v.pending.changes
	if len(changes) == 0 {
		return
	}
	v.pending = pendingChanges{changes: changes[:0]}
	for _, c := range changes {
		v.applyToPages(v.rows.seek(c.rank), c)
	}
	clear(changes)
}

// copyFrom makes p equal to other, in its own memory.
func (p *pendingChanges) copyFrom(other *pendingChanges) {
	p.reset()
	p.changes = append(p.changes, other.changes...)
	p.n, p.size, p.added, p.hasRun = other.n, other.size, other.added, other.hasRun
}

func (p *pendingChanges) reset() {
	if len(p.changes) > 0 {
		clear(p.changes)
		*p = pendingChanges{changes: p.changes[:0]}
	}
}

// seek is rows.seek for a change. One that becomes pending needs only the rank.
func (v *Value) seek(rank int) position {
	if v.defersChanges() {
		return position{rank: rank}
	}
	return v.rows.seek(rank)
}

// find is rows.find after the pending changes. If there are any, only the spot of an equal row has a valid page.
func (v *Value) find(want *Row) (s position, found bool) {
	s, found = v.rows.find(want)
	for i := range v.pending.changes {
		c := &v.pending.changes[i]
		if s.rank >= c.rank+c.remove {
			s.rank -= c.remove
		} else if s.rank >= c.rank {
			s.rank, found = c.rank, false
		}
		at, before, equal := v.rows.layout.search(c.b, want)
		s.rank += before
		if equal {
			s.page, s.at, found = c.b, at, true
		}
	}
	return s, found
}

// rowRange is rows of one page, or of one pending change, that are also neighbours in the value.
type rowRange struct {
	b            []byte // the whole page
	n            int    // its rows
	first, limit int    // those from first up to, but without, limit
}

// locateRow returns the stretch that has the row of a rank, and which row of its bytes that is.
func (v *Value) locateRow(rank int) (s rowRange, at int) {
	before, from := math.MaxInt, math.MaxInt // how many rows before it, and from it on, no change separates from it
	for i := len(v.pending.changes) - 1; i >= 0; i-- {
		switch c := &v.pending.changes[i]; {
		case rank < c.rank:
			from = min(from, c.rank-rank)
		case rank >= c.rank+c.n:
			before = min(before, rank-c.rank-c.n)
			rank += c.remove - c.n
		default:
			at = rank - c.rank
			return rowRange{c.b, c.n, at - min(before, at), at + min(from, c.n-at)}, at
		}
	}
	page, at := v.rows.pageAtRank(rank)
	return rowRange{page.b, page.n, at - min(before, at), at + min(from, page.n-at)}, at
}

// readRows returns the bytes of at least one and at most count rows, from a rank on.
func (v *Value) readRows(rank, count int) (b []byte, n int) {
	s, at := v.locateRow(rank)
	b = s.b[v.rows.layout.skipRows(s.b, at):]
	n = min(count, s.limit-at)
	if at+n < s.n {
		b = b[:v.rows.layout.skipRows(b, n)]
	}
	return b, n
}

// sizeOfRows is how many bytes count rows have, from a rank on.
func (v *Value) sizeOfRows(rank, count int) (size int) {
	for end := rank + count; rank < end; {
		b, n := v.readRows(rank, end-rank)
		size += len(b)
		rank += n
	}
	return size
}

// forEachRow shows count rows from a rank on.
func (v *Value) forEachRow(rank, count int, f func(*Row)) {
	for end := rank + min(count, v.Len()-rank); rank < end; {
		b, n := v.readRows(rank, end-rank)
		for len(b) > 0 {
			b = v.rows.layout.decodeRow(b, &v.callbackRow)
			f(&v.callbackRow)
		}
		rank += n
	}
}

// forEachRowBackward shows count rows from a rank back to the front.
func (v *Value) forEachRowBackward(rank, count int, f func(*Row)) {
	var starts [max(pageBytes, maxPendingBytes)]uint16
	for end := rank - min(count, rank+1); rank > end; {
		s, at := v.locateRow(rank)
		for i := range at {
			starts[i+1] = starts[i] + uint16(v.rows.layout.skipRows(s.b[starts[i]:], 1))
		}
		for ; at >= s.first && rank > end; at, rank = at-1, rank-1 {
			v.rows.layout.decodeRow(s.b[starts[at]:], &v.callbackRow)
			f(&v.callbackRow)
		}
	}
}
