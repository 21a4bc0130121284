package report

import "github.com/stint-dev/stint/engine/internal/receipt"

// IndexBytes is about the memory that an Index needs for each report: two rows, in pages that are partly filled.
const IndexBytes = 64

// Index finds the reports of one table by due time and by key. It is derived from the table and never stored. The zero
// value is empty. An Index is not safe for concurrent use, not even for reading.
type Index struct {
	byDue, byKey rowSet
	n            int

	// A table changes a record by removing and adding it, and a higher count leaves both rows as they are. So a
	// removal is deferred, and adding the same entry cancels it.
	removed    Entry
	hasRemoved bool
}

// Entry is the part of a report that an Index knows.
type Entry struct {
	Name    [receipt.KeyBytes]byte
	Due     int64
	KeyHash uint64
}

func (e *Entry) dueRow() row { return row{sortKey: uint64(e.Due), name: e.Name} }
func (e *Entry) keyRow() row { return row{sortKey: e.KeyHash, name: e.Name} }

// Len returns the number of reports.
func (x *Index) Len() int { return x.n }

// Add adds a report whose name is not in the index.
func (x *Index) Add(e Entry) {
	x.n++
	if x.hasRemoved && x.removed == e {
		x.hasRemoved = false
		return
	}
	x.finishRemoval()
	x.byDue.insert(e.dueRow())
	x.byKey.insert(e.keyRow())
}

// Remove removes a report that was added before.
func (x *Index) Remove(e Entry) {
	x.n--
	x.finishRemoval()
	x.removed, x.hasRemoved = e, true
}

func (x *Index) finishRemoval() {
	if x.hasRemoved {
		x.byDue.remove(x.removed.dueRow())
		x.byKey.remove(x.removed.keyRow())
		x.hasRemoved = false
	}
}

// Range selects reports in an Index.
type Range struct {
	byKey       bool
	first       row
	lastSortKey uint64
}

// DueBy selects the reports that are due at or before now, in unix ns.
func DueBy(now int64) Range { return Range{lastSortKey: uint64(now)} }

// OfKey selects the reports whose key has the given hash. The caller must compare the keys, because hashes can collide.
func OfKey(hash uint64) Range {
	return Range{byKey: true, first: row{sortKey: hash}, lastSortKey: hash}
}

// Scan calls f with the names of the first count reports in r, and advances r past them. It returns true if none
// remain. The index may change between calls, but not during one. f must not retain name.
func (x *Index) Scan(r *Range, count int, f func(name []byte)) (done bool) {
	x.finishRemoval()
	rows := &x.byDue
	if r.byKey {
		rows = &x.byKey
	}
	done = true
	rows.ascend(r.first, func(next *row) bool {
		if next.sortKey > r.lastSortKey {
			return false
		}
		if count == 0 {
			r.first, done = *next, false
			return false
		}
		count--
		f(next.name[:])
		return true
	})
	return done
}
