package table

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// patches holds the changes to large objects since they were last drained or loaded, by index in Table.objects; see
// codec.ApplyPatch. A dirty record without a patch is drained in full, so dropping a patch is always safe.
type patches map[uint32][]byte

const (
	// patchSlot is the approximate overhead in bytes of an entry in patches.
	patchSlot = 64
	// A patch is dropped when it exceeds 1/patchShare of its object's memory, because writing the whole value then
	// costs little more.
	patchShare = 4
	// Objects of up to minPatchedBytes are too small to be patched.
	minPatchedBytes = 1 << 10
)

// TrackPatches enables patches: DrainSome may then pass a patch to its saved callback instead of emitting a whole
// large value.
func (t *Table) TrackPatches() { t.dirty.patching = t.dirty.track }

// isPatchable reports whether a drain may emit the record as a list of changes. A codec.Series uses tail patches
// instead.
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

// takePendingPatch removes and returns the patch of a pending record. It returns nil if the full value must be
// emitted.
func (t *Table) takePendingPatch(rec []byte) []byte {
	if codec.IsSeries(kindOf(rec)) {
		return t.takeTailPatch(rec)
	}
	return t.dirty.pending.patches.take(&t.acct, rec)
}

// storePatch stores the patch of a record, unless patch is nil or the budget is used up.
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

// appendDigestGuard appends a guard with the digest of the record's value to patch. It returns nil if the value is
// too small to have a digest.
func (t *Table) appendDigestGuard(patch, rec []byte) []byte {
	var v limit.Value
	t.readValue(rec, &v)
	if digest, large := v.Digest(); large {
		return codec.AppendGuard(patch, digest)
	}
	return nil
}

// addChangeToPatch appends c to the record's patch, or drops the patch if the value should be written in full. Call
// it before beforeWrite, and before applying c.
func (t *Table) addChangeToPatch(rec []byte, p limit.Params, c *limit.Change) {
	d := &t.dirty
	patch := d.patches.take(d.acct, rec)
	if t.loading || c.Whole || !t.isPatchable(rec) || len(patch)+len(c.Data) > t.objectOf(rec).Bytes()/patchShare {
		return
	}
	if rec[offFlags]&d.cur == 0 { // first change since the last Cut: start a patch based on the checkpointed value
		patch = t.appendDigestGuard(nil, rec)
	}
	if patch != nil {
		t.storePatch(rec, codec.AppendObjectChange(patch, kindOf(rec), p, c))
	}
}

// markDumpInPatch is called when a dump emits a record. It adds a guard to the record's patch, so that replay can
// start at this point from the dumped value.
func (t *Table) markDumpInPatch(rec []byte) {
	if codec.IsSeries(kindOf(rec)) && t.objectOf(rec).Until(limit.Params{}) <= t.now {
		markSeriesFullyDirty(rec) // the dump omits this expired series, so write it in full if a running transaction still extends its TTL
	}
	if patch := t.dirty.patches.take(&t.acct, rec); patch != nil {
		t.storePatch(rec, t.appendDigestGuard(patch, rec))
	}
}

// LoadPatch is like Load, but applies a patch to the key's value. Errors wrap codec.ErrDamaged.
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

// offTail is the record offset of a uint32 that says how much of a codec.Series the next drain must emit. It is the
// unused half of the word that holds the object's index, so it costs no memory:
//
//	0      the whole object; set when an object is stored, except by Load
//	1 + n  the header and the last n entries; the others were already drained or loaded
const offTail = headerBytes + 4

// dirtyTailLen returns how many trailing entries of a series have changed. ok is false if the whole series must be
// emitted.
func dirtyTailLen(rec []byte) (n int, ok bool) {
	stored := binary.LittleEndian.Uint32(rec[offTail:])
	return int(stored) - 1, stored > 0
}

func setDirtyTailLen(rec []byte, n int) { binary.LittleEndian.PutUint32(rec[offTail:], uint32(n+1)) }

func markSeriesFullyDirty(rec []byte) { binary.LittleEndian.PutUint32(rec[offTail:], 0) }

// changeSeries applies c to the record's series and updates its dirty tail length. beforeWrite must have been
// called.
func (t *Table) changeSeries(rec []byte, c *limit.Change) {
	n, ok := dirtyTailLen(rec)
	n = t.objectOf(rec).(codec.Series).ChangeTail(c, max(n, 0))
	if ok {
		setDirtyTailLen(rec, n)
	}
}

// takeTailPatch returns the tail patch of a series that is being drained, or nil if the whole series must be
// emitted. The patch is valid until the next use of the table.
func (t *Table) takeTailPatch(rec []byte) []byte {
	d := &t.dirty
	n, ok := dirtyTailLen(rec)
	setDirtyTailLen(rec, 0)
	if !ok || !d.patching {
		return nil
	}
	tail, ok := codec.AppendTail(d.buf[:0], kindOf(rec), t.objectOf(rec).(codec.Series), n)
	if cap(tail) <= queueChunkCapacity {
		d.buf = tail
	}
	if !ok {
		return nil
	}
	return tail
}

// LoadTail is like Load, but applies a tail patch. It does nothing if the key holds no such series, because a later
// change will then delete or replace the key.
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
