package table

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// A snapshotState view shows every record as it was when Freeze was called, while writes go on. The first change to
// a record that the walk has not reached saves a copy, as for a drain. It copies records and not pages,
// because a thousand random keys are in a thousand pages.
//
// A flag of each slot says whether its record is done: saved, shown, or created since. The meaning of the
// flag changes with every Freeze, so nothing must be reset. Between two views it is the same for all records.
type snapshotState struct {
	on     bool
	seen   uint8 // value of flagFrozen that means done
	latest int64 // unix ns; records that had expired by then are not shown
	saved  recordQueue
	page   int // where the walk continues
	slot   int // … bytes
	buf    []byte
}

// Freeze opens a view of the table as it is now, without records that have expired at latest (unix ns). It
// takes the same short time however much there is. The walk with FrozenSome must end before the next Freeze.
func (t *Table) Freeze(latest int64) {
	f := &t.frozen
	if f.on {
		panic("table: Freeze while a view is open")
	}
	*f = snapshotState{on: true, seen: f.seen ^ flagFrozen, latest: latest, page: 1}
	t.watched = true
}

// saveForSnapshot saves the current value of a record that is about to change or go.
func (t *Table) saveForSnapshot(rec []byte) {
	f := &t.frozen
	rec[offFlags] = rec[offFlags]&^flagFrozen | f.seen
	var v limit.Value
	t.readValue(rec, &v)
	if v.Expiry() <= f.latest {
		return
	}
	f.buf = f.saved.pushValue(&t.acct, keyOf(rec), &v, f.buf)
}

// FrozenSome shows records of the open view. It looks at up to n slots and reports whether there are more. At
// the end the view is closed. If a record has changed since then, saved gets it, with its value as
// limit.AppendValue has written it. All others go to put, as in DrainSome. Each record is shown once. Nil for
// both abandons the view, but the walk must still reach its end. Keys and values are valid only during the
// call, and the callbacks must not use the table.
func (t *Table) FrozenSome(n int, put func(key []byte, v *limit.Value), saved func(key, value []byte)) (more bool) {
	f := &t.frozen
	if !f.on {
		return false
	}
	if put == nil {
		f.latest = math.MaxInt64 // nothing more is saved
	}
	for ; n > 0; n-- {
		if f.saved.n > 0 {
			if saved != nil {
				f.saved.visitOldest(put, saved)
			}
			f.saved.dropOldest(&t.acct)
			continue
		}
		rec := t.nextSnapshotSlot()
		switch {
		case rec == nil:
			t.closeSnapshot()
			return false
		case kindOf(rec) == limit.None || rec[offFlags]&flagFrozen == f.seen:
			continue
		}
		rec[offFlags] = rec[offFlags]&^flagFrozen | f.seen
		if put == nil {
			continue
		}
		t.readValue(rec, &t.value)
		if t.value.Expiry() > f.latest {
			put(keyOf(rec), &t.value)
		}
	}
	t.value = limit.Value{}
	return true
}

// nextSnapshotSlot returns the next slot of the walk, whatever it contains, or nil at the end.
func (t *Table) nextSnapshotSlot() []byte {
	f := &t.frozen
	for ; f.page < len(t.slab.pages); f.page, f.slot = f.page+1, 0 {
		p := &t.slab.pages[f.page]
		if p.data == nil {
			continue
		}
		// The page may have been freed and reused for another size. Then everything in it is new.
		size := p.slotSize()
		at := (f.slot + size - 1) / size * size
		if at < int(p.carved)*size {
			f.slot = at + size
			return p.data[at:]
		}
	}
	return nil
}

// closeSnapshot ends the view when all records are done.
func (t *Table) closeSnapshot() {
	f := &t.frozen
	*f = snapshotState{seen: f.seen}
	t.watched = t.dirty.track
	t.value = limit.Value{}
}
