package table

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// snapshotState is a copy-on-write snapshot of the table as of the call to Freeze. The first write to a record that
// the iteration has not reached saves a copy of the record. Records are copied rather than pages, because writes to
// a thousand random keys touch a thousand pages.
//
// flagFrozen says whether a record is done: saved, emitted, or created after Freeze. Each Freeze inverts the flag's
// meaning, so the flags never need a reset. Between snapshots, all records have the same flag value.
type snapshotState struct {
	on     bool
	seen   uint8 // the flagFrozen value of records that the snapshot no longer needs
	latest int64 // records that had expired by this time (unix ns) are omitted
	saved  recordQueue
	page   int // page at which the iteration resumes
	slot   int // byte offset in that page
	buf    []byte
}

// Freeze opens a snapshot of the table in constant time. The snapshot omits records that have expired by the given
// time (unix ns). It must be read to the end with FrozenSome before the next Freeze.
func (t *Table) Freeze(latest int64) {
	f := &t.frozen
	if f.on {
		panic("table: Freeze called while a snapshot is still open")
	}
	*f = snapshotState{on: true, seen: f.seen ^ flagFrozen, latest: latest, page: 1}
	t.needsBeforeWrite = true
}

// saveForSnapshot saves the current value of a record that is about to be modified or deleted.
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

// FrozenSome emits records of the open snapshot, each exactly once. It examines up to n slots, reports whether more
// remain, and closes the snapshot at the end. As in DrainSome, the saved callback gets the old values of changed
// records, encoded by limit.AppendValue. The put callback gets unchanged records, and old values taken with
// limit.Value.Share. To abandon the snapshot, pass nil for both callbacks until the result is false. Keys and
// values are valid only during the call, and the callbacks must not use the table.
func (t *Table) FrozenSome(n int, put func(key []byte, v *limit.Value), saved func(key, value []byte)) (more bool) {
	f := &t.frozen
	if !f.on {
		return false
	}
	if put == nil {
		f.latest = math.MaxInt64 // treat every record as expired, so that no more copies are saved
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

// nextSnapshotSlot returns the next slot of the iteration, free or not, or nil at the end.
func (t *Table) nextSnapshotSlot() []byte {
	f := &t.frozen
	for ; f.page < len(t.slab.pages); f.page, f.slot = f.page+1, 0 {
		p := &t.slab.pages[f.page]
		if p.data == nil {
			continue
		}
		// The page may have been freed and reused for another size. All its records are then newer than the
		// snapshot.
		size := p.slotSize()
		at := (f.slot + size - 1) / size * size
		if at < int(p.carved)*size {
			f.slot = at + size
			t.prefetchForScan(f.page, at, 0)
			return p.data[at:]
		}
	}
	return nil
}

// closeSnapshot ends the snapshot after all records have been visited.
func (t *Table) closeSnapshot() {
	f := &t.frozen
	*f = snapshotState{seen: f.seen}
	t.needsBeforeWrite = t.dirty.track
	t.value = limit.Value{}
}
