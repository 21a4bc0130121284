package table

import (
	"github.com/stint-dev/stint/engine/limit"
)

// The changes since the last cut are a list of refs and a list of deleted keys (tombstones). Cut makes both
// pending and starts new ones. The pending ones are then drained in steps, while writes go on. A drain shows
// every record as it was at the cut: the first write to a record that is still pending saves a copy (its
// pre-image) for the drain.
//
// Two flags of a slot say whether its ref is in the current list and in the pending one. Which flag is which
// depends on the parity of the cut, so a cut touches no record. The flags belong to the slot and stay when
// the record goes. So a key that comes and goes is usually listed once. But when a page loses its last
// record, its flags are lost. A set flag therefore means that the ref is in the list, but a ref may also be
// there twice or without a flag. A drain skips refs without a flag, and pruning removes them.
//
// A third flag says that the record was drained or loaded, so somebody outside knows it. Only then does a
// deletion need a tombstone.
const (
	flagListed    = 1 << 0 // for parity 0; parity 1 is the next bit
	flagPersisted = 1 << 2
	flagRound     = 1 << 3 // of a slot in the current list; see prune
	flagFrozen    = 1 << 4 // see snapshot.go
)

// The current list is pruned when it is longer than twice the number of records plus pruneSlack. Each freed
// slot then removes pruneSteps refs. Only freeing a slot makes a ref useless, one at a time, and at least
// half of a list of that length is useless. So it shrinks faster than it can grow, and no call takes long.
const (
	pruneSlack = 64
	pruneSteps = 4
)

// dirtyTracker records the changes of a table.
type dirtyTracker struct {
	track   bool
	acct    *memAccount
	cur     uint8 // the current parity's flag
	old     uint8 // the pending parity's flag
	refs    refList
	round   uint8       // value of flagRound for slots that this round has passed, and for new ones; between rounds, for all slots in the list
	prune   int         // refs at the front of the list that this round must still prune
	dead    recordQueue // tombstones: keys
	pending struct {
		refs  refList
		dead  recordQueue
		saved recordQueue // pre-images: keys and values
		page  uint32      // where the drain continues before it takes the next ref; 0: nowhere
		slot  int         // … bytes

		patches patches
	}
	buf []byte // encodes a pre-image or a tail

	patching bool // see TrackPatches
	patches  patches
}

func (d *dirtyTracker) init(a *memAccount, track bool) {
	*d = dirtyTracker{acct: a, track: track, cur: flagListed, old: flagListed << 1}
}

// beforeWrite must be called before any change of a record.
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

// pruneDirtyList takes a few refs from the front of the current list, if that is too long, and puts the useful ones
// back at its end. A round over the whole list takes many calls. flagRound of a slot says on which side of
// the round's end its ref is, so that the first of two equal refs is dropped. A free slot loses its flag with
// its ref.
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
			// Its page was freed, or the ref is in the list again.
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

// beforeFree must be called before a record is freed. With tombstone, somebody who knows the record must hear of
// it.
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

// Cut makes everything that has changed since the last Cut pending. The drain that follows shows it as it is
// now. Cut takes the same short time however much there is. The last drain must have ended.
func (t *Table) Cut() {
	d := &t.dirty
	if d.pendingLen() > 0 {
		panic("table: Cut before the last one was drained")
	}
	d.pending.refs, d.refs, d.prune = d.refs, refList{}, 0
	d.pending.dead, d.dead = d.dead, recordQueue{}
	d.pending.patches, d.patches = d.patches, nil
	d.pending.page = 0
	d.cur, d.old = d.old, d.cur
}

// Dirty is the number of changes since the last Cut, roughly that of changed and deleted keys. It is 0 only
// if there are none. Keys that have come and gone may count, but hardly more of them than there are records.
func (t *Table) Dirty() int { return t.dirty.refs.n + t.dirty.dead.n }

// Pending is how many visits DrainSome must still make.
func (t *Table) Pending() int { return t.dirty.pendingLen() }

func (d *dirtyTracker) pendingLen() int {
	return d.pending.refs.n + d.pending.dead.n + d.pending.saved.n
}

// DrainSome visits up to n pending changes and reports whether there are more: first the deleted keys, then
// the records as they were at the Cut. If a record was written since then, saved gets it, with the value as
// limit.AppendValue has written it. (Decoding a sliding log of 30 MB only to encode it again would take too
// long under the caller's lock.) All others go to put, and so do values that could be shared.
//
// A key may be passed to del and then to one of the others, if it has come back. put and saved get each key
// at most once. Keys and values are valid only during the call, and the callbacks must not use the table.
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

// drainGap is how many slots in a row a drain skips, if they are not pending, before it takes the next ref
// instead.
const drainGap = 8

// nextPendingSlot returns the next pending slot, or nil if the next ref leads to none. From one slot it continues
// with the following ones of the page. If many records have changed, this reads memory in order, whereas the
// list is in order of time, and each ref would miss the cache. The refs of those slots come later and lead to
// nothing. So when the list is empty, nothing is pending.
func (t *Table) nextPendingSlot() []byte {
	d := &t.dirty
	p := &d.pending
	if p.page != 0 {
		// The page may have been freed and reused for another size.
		page := &t.slab.pages[p.page]
		size := page.slotSize()
		at := (p.slot + size - 1) / size * size
		for end := min(int(page.carved)*size, at+drainGap*size); at < end; at += size {
			if page.data[at+offFlags]&d.old != 0 {
				p.slot = at + size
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
