package data

import "math"

// pendingChanges holds changes that a Value has recorded but not yet applied to its borrowed pages. Reads adjust
// their ranks for these changes, so a command or a short transaction copies no page, and only the commit modifies
// the tree.
type pendingChanges struct {
	changes []change // oldest first; their bytes alias the Changes of this Value or of the Value it borrows from
	n, size int      // net change in the number of rows and bytes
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

// deferChange adds c to the pending changes. recordChange must have just appended c to v.Changes.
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

// applyPendingIfNeeded applies the pending changes if they would make reads slow, if they include a run (which
// reads cannot handle), or if recording is off. Call it before each use of the rows. It runs before rather than
// after a change, so that the last change of a command copies no page, however large the change is.
func (v *Value) applyPendingIfNeeded() {
	p := &v.pending
	if len(p.changes) > maxPendingChanges || p.added > maxPendingBytes || p.hasRun || !v.Record {
		v.applyPending()
	}
}

// applyPending applies the pending changes to the pages. If there are none it must not write to v, because readers
// share committed values.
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

// copyFrom makes p a copy of other, reusing p's slice.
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

// seek returns the position for a change at rank. If the change will be deferred, only the rank is filled in.
func (v *Value) seek(rank int) position {
	if v.defersChanges() {
		return position{rank: rank}
	}
	return v.rows.seek(rank)
}

// find is like rowTree.find, but takes the pending changes into account. With pending changes, s.page is valid only
// if found is true.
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

// rowRange is a range of rows that are contiguous both in the value and in one page or pending change.
type rowRange struct {
	b            []byte // the whole page, or all new rows of the change
	n            int    // number of rows in b
	first, limit int    // the range is rows [first, limit) of b
}

// locateRow returns the range that contains the row at rank, and the index of that row in s.b.
func (v *Value) locateRow(rank int) (s rowRange, at int) {
	before, from := math.MaxInt, math.MaxInt // distances in rows to the nearest change on each side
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

// readRows returns the encoded rows starting at rank, and their number. It reads one contiguous range, so it may
// return fewer than count rows, but at least one.
func (v *Value) readRows(rank, count int) (b []byte, n int) {
	s, at := v.locateRow(rank)
	b = s.b[v.rows.layout.skipRows(s.b, at):]
	n = min(count, s.limit-at)
	if at+n < s.n {
		b = b[:v.rows.layout.skipRows(b, n)]
	}
	return b, n
}

// sizeOfRows returns the size in bytes of count rows starting at rank.
func (v *Value) sizeOfRows(rank, count int) (size int) {
	for end := rank + count; rank < end; {
		b, n := v.readRows(rank, end-rank)
		size += len(b)
		rank += n
	}
	return size
}

// forEachRow calls f for up to count rows, starting at rank.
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

// forEachRowBackward calls f for up to count rows in descending order, starting at rank.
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
