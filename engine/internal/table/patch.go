package table

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// patches are the changes of large objects since they were drained or loaded, by the object's number: see
// codec.ApplyPatch. A dirty record without a patch is drained whole, so dropping a patch is always safe.
type patches map[uint32][]byte

const (
	// patchSlot is about the memory of an element of patches.
	patchSlot = 64
	// A patch is dropped when it exceeds this fraction of its object's memory. The whole value is then not much
	// longer.
	patchShare = 4
	// No object with less memory is large.
	minPatchedBytes = 1 << 10
)

// TrackPatches lets DrainSome pass a patch to saved, in place of a large value.
func (t *Table) TrackPatches() { t.dirty.patching = t.dirty.track }

// isPatchable reports whether a drain may show the steps of a record.
func (t *Table) isPatchable(rec []byte) bool {
	k := kindOf(rec)
	return t.dirty.patching && holdsObject(k) && !codec.IsSeries(k) && t.objectOf(rec).Bytes() > minPatchedBytes
}

// take removes the patch of a record, and returns it or nil.
func (p patches) take(a *memAccount, rec []byte) []byte {
	if len(p) == 0 || !holdsObject(kindOf(rec)) {
		return nil
	}
	i := uint32(stateWord(rec, 0))
	patch, ok := p[i]
	if ok {
		delete(p, i)
		a.release(patchSlot + cap(patch))
	}
	return patch
}

// takePendingPatch returns the patch of a pending record, or nil if it must be shown whole.
func (t *Table) takePendingPatch(rec []byte) []byte {
	if codec.IsSeries(kindOf(rec)) {
		return t.takeTailPatch(rec)
	}
	return t.dirty.pending.patches.take(&t.acct, rec)
}

// storePatch stores a patch that was taken, unless it is nil or the memory is full.
func (t *Table) storePatch(rec, patch []byte) {
	if patch == nil || !t.acct.budget.Fits(int64(patchSlot+cap(patch)), 0) {
		return
	}
	t.acct.forceReserve(patchSlot + cap(patch))
	if t.dirty.patches == nil {
		t.dirty.patches = patches{}
	}
	t.dirty.patches[uint32(stateWord(rec, 0))] = patch
}

// appendDigestGuard appends a guard for the record's value, or returns nil if that is not large.
func (t *Table) appendDigestGuard(patch, rec []byte) []byte {
	var v limit.Value
	t.readValue(rec, &v)
	if digest, large := v.Digest(); large {
		return codec.AppendGuard(patch, digest)
	}
	return nil
}

// addChangeToPatch must be called before touch and the change of an object.
func (t *Table) addChangeToPatch(rec []byte, p limit.Params, c *limit.Change) {
	d := &t.dirty
	patch := d.patches.take(d.acct, rec)
	if t.loading || c.Whole || !t.isPatchable(rec) || len(patch)+len(c.Data) > t.objectOf(rec).Bytes()/patchShare {
		return
	}
	if rec[offFlags]&d.cur == 0 { // the value is the one that the last drain has shown, or will show
		patch = t.appendDigestGuard(nil, rec)
	}
	if patch != nil {
		t.storePatch(rec, codec.AppendObjectChange(patch, kindOf(rec), p, c))
	}
}

// markDumpInPatch lets replay begin in the middle of a record's patch, with the value that a dump is showing.
func (t *Table) markDumpInPatch(rec []byte) {
	if codec.IsSeries(kindOf(rec)) && t.objectOf(rec).Until(limit.Params{}) <= t.now {
		markSeriesFullyDirty(rec) // the dump leaves it out, but a transaction that began earlier may still extend its life
	}
	if patch := t.dirty.patches.take(&t.acct, rec); patch != nil {
		t.storePatch(rec, t.appendDigestGuard(patch, rec))
	}
}

// LoadPatch is Load for a patch. Errors wrap codec.ErrDamaged.
func (t *Table) LoadPatch(hash uint64, key, patch []byte) error {
	var v limit.Value
	ref, ended := t.Get(hash, key, &v), t.ended
	t.loading, t.acct.force = true, true
	err := codec.ApplyPatch(patch, &v, func(p limit.Params, c *limit.Change) error {
		return t.ChangeObject(hash, key, ref, v.Kind, p, c)
	})
	t.loading, t.acct.force, t.ended = false, false, ended
	return err
}

// The record of a codec.Series says how much of it the next drain must show. That takes the unused half of the word with
// the object's number, so it needs no memory:
//
//	0      all of it. Storing an object sets this
//	1 + n  the head and the last n entries, because a drain or Load has shown the others
const offTail = headerBytes + 4

// dirtyTailLen returns how many entries of a series have changed. ok is false if all of the record must be shown.
func dirtyTailLen(rec []byte) (n int, ok bool) {
	stored := binary.LittleEndian.Uint32(rec[offTail:])
	return int(stored) - 1, stored > 0
}

func setDirtyTailLen(rec []byte, n int) { binary.LittleEndian.PutUint32(rec[offTail:], uint32(n+1)) }

func markSeriesFullyDirty(rec []byte) { binary.LittleEndian.PutUint32(rec[offTail:], 0) }

// changeSeries changes the series of a record that was touched.
func (t *Table) changeSeries(rec []byte, c *limit.Change) {
	n, ok := dirtyTailLen(rec)
	n = t.objectOf(rec).(codec.Series).ChangeTail(c, max(n, 0))
	if ok {
		setDirtyTailLen(rec, n)
	}
}

// takeTailPatch returns the patch of a series that is being drained, or nil if it must be shown whole. It is valid until
// the next use of the table.
func (t *Table) takeTailPatch(rec []byte) []byte {
	d := &t.dirty
	n, ok := dirtyTailLen(rec)
	setDirtyTailLen(rec, 0)
	if !ok || !d.patching {
		return nil
	}
	tail, ok := codec.AppendTail(d.buf[:0], kindOf(rec), t.objectOf(rec).(codec.Series), n)
	if cap(tail) <= logChunkCapacity {
		d.buf = tail
	}
	if !ok {
		return nil
	}
	return tail
}

// LoadTail is Load for the tail of a series. If the key has none, a later change deletes or replaces it.
func (t *Table) LoadTail(hash uint64, key []byte, tail *limit.Value, oldest int64) {
	ref := t.Find(hash, key)
	if ref == NoRef || t.Kind(ref) != tail.Kind {
		return
	}
	rec := t.slab.slot(ref)
	t.loading = true
	t.beforeWrite(ref, rec)
	t.loading = false
	s := t.objectOf(rec).(codec.Series)
	t.adjustPersistentCount(rec, -1)
	t.acct.release(s.Bytes())
	s.Splice(tail.Object, oldest)
	t.acct.forceReserve(s.Bytes())
	t.adjustPersistentCount(rec, +1)
	t.slab.lowerMinExpiry(ref, s.Until(limit.Params{}))
}
