package table

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// objectSlot is the size in bytes of an element of Table.objects.
const objectSlot = 2 * pointerBytes

// noChange is the empty change, passed when a value is stored unmodified.
var noChange limit.Change

// holdsObject is limit.Kind.HasObject, but faster for the most frequent kinds.
func holdsObject(k limit.Kind) bool { return k > limit.KindSliding && k.HasObject() }

// objectOf returns the object of a record that holds one.
func (t *Table) objectOf(rec []byte) limit.Object { return t.objects[uint32(stateWord(rec, 0))] }

// objectBytesNeeded returns the memory that addObject needs. Callers reserve it first, so that a rejected write allocates
// nothing.
func objectBytesNeeded(v *limit.Value, c *limit.Change) int {
	switch {
	case !holdsObject(v.Kind):
		return 0
	case v.Object == nil:
		return v.GrowBy(v.Kind, c)
	}
	return v.Object.Bytes()
}

// addObject stores v's object in t.objects and returns its index. It does nothing for kinds without an object. If
// v.Object is nil, the object is created from c here, after its memory has been reserved.
func (t *Table) addObject(v *limit.Value, c *limit.Change) uint32 {
	if !holdsObject(v.Kind) {
		return 0
	}
	if v.Object == nil {
		taken := objectBytesNeeded(v, c)
		v.Object = v.Kind.NewObject()
		v.Object.Change(c)
		t.acct.release(taken - v.Object.Bytes()) // release the excess, because the reservation was an upper bound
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

// ChangeObject applies c to the object stored under key, creating the object if necessary, and sets the key's limit
// to p. kind must be a kind with an object. The key's ban is preserved unless the record changes its kind. For ref
// and the errors, see Put.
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
