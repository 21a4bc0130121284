package table

import (
	"github.com/stint-dev/stint/engine/limit"
)

// The changes since the last checkpoint are tracked in a dirty list of refs and a list of deleted keys
// (tombstones). Cut starts a checkpoint: it makes both lists pending and starts new ones. The pending lists are
// then drained in steps, while writes continue. The drain emits every record as it was at the Cut, because the
// first write to a pending record saves a copy (its pre-image).
//
// Two flags in each slot say whether its ref is in the current list and in the pending list. Cut swaps the meanings
// of the two flags, so it touches no record. The flags stay with the slot when its record is freed, so a key that
// is repeatedly created and deleted is usually listed once. They are lost, however, when the page is freed. A set
// flag therefore implies that the ref is in the list, but the list may also hold duplicates and refs without a
// flag. A drain skips refs without a flag, and pruning removes them.
//
// flagPersisted says that the record was drained, dumped or loaded, so a copy exists outside the table. Only then
// does a deletion need a tombstone.
const (
	flagListed    = 1 << 0 // bits 0 and 1 mark slots in the current and the pending dirty list; Cut swaps their roles
	flagPersisted = 1 << 2
	flagRound     = 1 << 3 // parity of the pruning pass; see pruneDirtyList
	flagFrozen    = 1 << 4 // see snapshot.go
)

// Pruning starts when the dirty list has more than 2*Table.n + pruneSlack refs. From then on, pruneSteps refs are
// checked whenever a slot is freed, so no call takes long.
//
// Stale refs are removed faster than they appear: at least half of such a long list is stale, and freeing a slot
// makes at most one more ref stale.
const (
	pruneSlack = 64
	pruneSteps = 4
)

// dirtyTracker records which keys of a table have changed, for checkpoints.
type dirtyTracker struct {
	track   bool
	acct    *memAccount
	cur     uint8 // flag bit of the slots in the current list
	old     uint8 // flag bit of the slots in the pending list
	refs    refList
	round   uint8       // flagRound value of the slots whose ref was pushed during this pruning pass; flips with each pass
	prune   int         // number of refs at the front of the list that this pruning pass has yet to check
	dead    recordQueue // deleted keys (tombstones)
	pending struct {
		refs  refList
		dead  recordQueue
		saved recordQueue // pre-images: the values at the last Cut of records that have changed since
		page  uint32      // page that the drain scans before it takes the next ref; 0 if none
		slot  int         // byte offset in page at which the scan resumes

		patches patches
	}
	buf []byte // scratch buffer for encoding a pre-image or a tail patch

	patching bool // see TrackPatches
	patches  patches
}

func (d *dirtyTracker) init(a *memAccount, track bool) {
	*d = dirtyTracker{acct: a, track: track, cur: flagListed, old: flagListed << 1}
}

// beforeWrite must be called before any change to a record. It saves the old value if an open snapshot or a pending
// checkpoint needs it, and marks the record dirty.
func (t *Table) beforeWrite(ref Ref, rec []byte) {
	d := &t.dirty
	if t.frozen.on && rec[offFlags]&flagFrozen != t.frozen.seen {
		t.saveForSnapshot(rec)
	}
	flags := rec[offFlags]
	switch {
	case !d.track:
		return
	case t.loading:
		rec[offFlags] = flags | flagPersisted
		return
	case flags&d.old != 0:
		t.savePreImage(rec)
		flags = rec[offFlags]
	}
	if flags&d.cur == 0 {
		rec[offFlags] = flags&^flagRound | d.cur | d.round
		d.refs.push(d.acct, ref)
	}
}

// pruneDirtyList incrementally removes stale refs from an overlong dirty list. Each call pops a few refs and pushes
// the live ones back, so a pass over the whole list takes many calls. flagRound marks the slots whose ref has been
// pushed during this pass, so that earlier duplicates are dropped. Dropping the ref of a free slot also clears the
// slot's dirty flag.
func (t *Table) pruneDirtyList() {
	d := &t.dirty
	if d.prune == 0 {
		if d.refs.n <= 2*t.n+pruneSlack {
			return
		}
		d.prune = d.refs.n
		d.round ^= flagRound
	}
	for range min(d.prune, pruneSteps) {
		d.prune--
		ref := d.refs.pop(d.acct)
		rec, ok := t.slab.slotIfValid(ref)
		switch {
		case !ok || rec[offFlags]&d.cur == 0 || rec[offFlags]&flagRound == d.round:
			// Drop the ref: its page was freed, or it is a duplicate.
		case kindOf(rec) == limit.None:
			rec[offFlags] &^= d.cur
		default:
			rec[offFlags] ^= flagRound
			d.refs.push(d.acct, ref)
		}
	}
}

// savePreImage saves the current value of a pending record for the drain.
func (t *Table) savePreImage(rec []byte) {
	d := &t.dirty
	if patch := t.takePendingPatch(rec); patch != nil {
		d.pending.saved.push(d.acct, keyOf(rec), patch)
	} else {
		var v limit.Value
		t.readValue(rec, &v)
		d.buf = d.pending.saved.pushValue(d.acct, keyOf(rec), &v, d.buf)
	}
	rec[offFlags] = rec[offFlags]&^d.old | flagPersisted
}

// beforeFree must be called before a record is freed. It saves the value if a snapshot or checkpoint needs it. If
// tombstone is set and the record was persisted, it also queues a tombstone.
func (t *Table) beforeFree(rec []byte, tombstone bool) {
	d := &t.dirty
	if t.frozen.on && rec[offFlags]&flagFrozen != t.frozen.seen {
		t.saveForSnapshot(rec)
	}
	if !d.track {
		return
	}
	if rec[offFlags]&d.old != 0 {
		t.savePreImage(rec)
	}
	if tombstone && rec[offFlags]&flagPersisted != 0 {
		d.dead.push(d.acct, keyOf(rec), nil)
	}
}

// newRecordFlags returns the flags for a new record in a slot.
func (t *Table) newRecordFlags(flags uint8) uint8 {
	return flags&(t.dirty.cur|flagRound) | t.frozen.seen
}

// Cut starts a checkpoint in constant time. All changes since the last Cut become pending, and DrainSome will emit
// them with their values as of now. The previous checkpoint must be fully drained.
func (t *Table) Cut() {
	d := &t.dirty
	if d.pendingLen() > 0 {
		panic("table: Cut called before the previous checkpoint was drained")
	}
	d.pending.refs, d.refs, d.prune = d.refs, refList{}, 0
	d.pending.dead, d.dead = d.dead, recordQueue{}
	d.pending.patches, d.patches = d.patches, nil
	d.pending.page = 0
	d.cur, d.old = d.old, d.cur
}

// Dirty returns roughly the number of keys changed or deleted since the last Cut. It is 0 only if there are none.
// Keys that were created and deleted again may be included, but pruning keeps their number to about the number of
// records.
func (t *Table) Dirty() int { return t.dirty.refs.n + t.dirty.dead.n }

func (d *dirtyTracker) pendingLen() int {
	return d.pending.refs.n + d.pending.dead.n + d.pending.saved.n
}

// DrainSome emits up to n pending changes, and reports whether more remain. It emits the deleted keys first, and
// then the records as they were at the Cut. The callbacks receive:
//
//	del    a deleted key
//	saved  a patch (see TrackPatches), or a pre-image encoded by limit.AppendValue
//	put    any other record, including a pre-image taken with limit.Value.Share
//
// A pre-image is the old value of a record that was written after the Cut. The callback receives it in encoded
// form, because decoding a 30 MB sliding log only to encode it again would hold the caller's lock too long.
//
// A key that was deleted and recreated may go to del and then to put or saved. put and saved get each key at most
// once. Keys and values are valid only during the call, and the callbacks must not use the table.
func (t *Table) DrainSome(n int, put func(key []byte, v *limit.Value), saved func(key, value []byte), del func(key []byte)) (more bool) {
	d := &t.dirty
	p := &d.pending
	v := &t.value
	for ; n > 0; n-- {
		switch {
		case p.dead.n > 0:
			key, _ := p.dead.peek()
			del(key)
			p.dead.dropOldest(d.acct)
		case p.saved.n > 0:
			p.saved.visitOldest(put, saved)
			p.saved.dropOldest(d.acct)
		case p.refs.n > 0:
			rec := t.nextPendingSlot()
			if rec == nil {
				continue
			}
			rec[offFlags] &^= d.old
			if kindOf(rec) == limit.None {
				continue
			}
			rec[offFlags] |= flagPersisted
			if patch := t.takePendingPatch(rec); patch != nil {
				saved(keyOf(rec), patch)
				continue
			}
			t.readValue(rec, v)
			put(keyOf(rec), v)
		default:
			*v = limit.Value{}
			return false
		}
	}
	*v = limit.Value{}
	return d.pendingLen() > 0
}

// drainGap is how many consecutive non-pending slots a drain scans before it leaves the page and takes the next ref
// from the list.
const drainGap = 8

// nextPendingSlot returns the next slot that the checkpoint must drain, or nil if the next ref is stale.
//
// Before taking a ref from the pending list, it scans the slots that follow the previous result in its page. If
// many records have changed, this reads memory sequentially and avoids a cache miss per ref. The refs of slots
// found by scanning stay in the list and are skipped later, so an empty list still means that nothing is pending.
func (t *Table) nextPendingSlot() []byte {
	d := &t.dirty
	p := &d.pending
	if p.page != 0 {
		// Round the offset up to a slot boundary, because the page may have been reused for another slot size.
		page := &t.slab.pages[p.page]
		size := page.slotSize()
		at := (p.slot + size - 1) / size * size
		for end := min(int(page.carved)*size, at+drainGap*size); at < end; at += size {
			if page.data[at+offFlags]&d.old != 0 {
				p.slot = at + size
				t.prefetchForScan(int(p.page), at, d.old)
				return page.data[at:]
			}
		}
		p.page = 0
	}
	ref := p.refs.pop(d.acct)
	rec, ok := t.slab.slotIfValid(ref)
	if !ok || rec[offFlags]&d.old == 0 {
		return nil
	}
	p.page = uint32(ref >> refBits)
	p.slot = int(ref&offsetMask)*slotUnit + t.slab.pages[p.page].slotSize()
	return rec
}
