package table

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// objectSlot is the memory for one element of the list of objects.
const objectSlot = 2 * pointerBytes

// noChange is for values that are stored as they are.
var noChange limit.Change

// holdsObject is limit.Kind.HasObject, but faster for the most frequent kinds.
func holdsObject(k limit.Kind) bool { return k > limit.KindSliding && k.HasObject() }

// objectOf returns the object of a record that holds one.
func (t *Table) objectOf(rec []byte) limit.Object { return t.objects[uint32(stateWord(rec, 0))] }

// objectBytes is how much memory addObject needs. It is taken first, so that a refusal makes no garbage.
func objectBytes(v *limit.Value, c *limit.Change) int {
	switch {
	case !holdsObject(v.Kind):
		return 0
	case v.Object == nil:
		return v.GrowBy(v.Kind, c)
	}
	return v.Object.Bytes()
}

// addObject gives the object of a value a number. If the value has none, it does nothing. A new object is
// made only here, when there is memory for it.
func (t *Table) addObject(v *limit.Value, c *limit.Change) uint32 {
	if !holdsObject(v.Kind) {
		return 0
	}
	if v.Object == nil {
		taken := objectBytes(v, c)
		v.Object = v.Kind.NewObject()
		v.Object.Change(c)
		t.acct.release(taken - v.Object.Bytes()) // the estimate was an upper limit
	}
	if k := len(t.freeObjects); k > 0 {
		i := t.freeObjects[k-1]
		t.freeObjects = t.freeObjects[:k-1]
		t.objects[i] = v.Object
		return i
	}
	was := cap(t.objects)
	t.objects = append(t.objects, v.Object)
	t.acct.forceReserve((cap(t.objects) - was) * objectSlot)
	return uint32(len(t.objects) - 1)
}

// dropObject removes the object of a record, if it has one.
func (t *Table) dropObject(rec []byte) {
	if !holdsObject(kindOf(rec)) {
		return
	}
	t.dirty.patches.take(&t.acct, rec)
	i := uint32(stateWord(rec, 0))
	t.acct.release(t.objects[i].Bytes())
	t.objects[i] = nil
	was := cap(t.freeObjects)
	t.freeObjects = append(t.freeObjects, i)
	t.acct.forceReserve((cap(t.freeObjects) - was) * 4)
}

// ChangeObject changes the object under a key, of a kind that has one, and stores its limit. It makes the
// object if there is none. A ban of the key stays. For ref and errors see Put.
func (t *Table) ChangeObject(hash uint64, key []byte, ref Ref, kind limit.Kind, p limit.Params, c *limit.Change) error {
	v := limit.Value{Kind: kind, Limit: p}
	if ref == NoRef {
		return t.insert(hash, key, &v, c)
	}
	if kindOf(t.slab.slot(ref)) != kind {
		return t.replaceValue(hash, key, ref, &v, c)
	}
	rec := t.slab.slot(ref)
	v.Object = t.objectOf(rec)
	grow := v.Object.GrowBy(c)
	for !t.acct.tryReserve(grow) {
		if !t.reclaimMemory(ref) {
			return ErrFull
		}
	}
	before := v.Object.Bytes()
	if t.dirty.patching {
		t.addChangeToPatch(rec, p, c)
	}
	t.beforeWrite(ref, rec)
	t.setRecordLimit(rec, p)
	t.adjustPersistentCount(rec, -1)
	if codec.IsSeries(kind) {
		t.changeSeries(rec, c)
	} else {
		t.ended += int64(v.Object.Change(c))
	}
	t.adjustPersistentCount(rec, +1)
	t.acct.release(before + grow - v.Object.Bytes())
	t.slab.lowerMinExpiry(ref, v.Expiry())
	return nil
}

// Ended is how many expired leases were removed since the table was made.
func (t *Table) Ended() int64 { return t.ended }
