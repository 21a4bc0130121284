// Package copies makes copies of objects, which an overlay changes in place of the committed ones. It reuses
// the memory of old copies.
package copies

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
)

// How many old copies of a kind are kept, and of how many bytes.
const (
	kept      = 1 << 10
	keptBytes = 4 << 10
)

// Copies are the copies since the last Reset, by kind. All of them may be in use at the same time.
type Copies []OfKind

// OfKind are copies of one kind. The first ones are in use.
type OfKind struct {
	All  []limit.Object
	kind limit.Kind
	used int
}

// Copy makes a copy of an object of kind k.
func (c *Copies) Copy(k limit.Kind, from limit.Object) limit.Object {
	i := slices.IndexFunc(*c, func(o OfKind) bool { return o.kind == k })
	if i < 0 {
		i = len(*c)
		*c = append(*c, OfKind{kind: k})
	}
	o := &(*c)[i]
	if o.used == kept {
		return copyTo(k.NewObject(), from)
	}
	if o.used == len(o.All) {
		o.All = append(o.All, k.NewObject())
	}
	to := o.All[o.used]
	if o.used++; large(k, from) {
		to = k.NewObject()
	}
	return copyTo(to, from)
}

func copyTo(to, from limit.Object) limit.Object {
	if g, ok := from.(*limit.Leases); ok {
		g.View(to.(*limit.Leases))
	} else {
		from.CopyTo(to)
	}
	return to
}

// large reports whether a copy is left to the garbage collector. Savepoints copy an object again and again, and
// those copies must not pile up until Reset. A copy of a log shares its entries, so it is never large.
func large(k limit.Kind, o limit.Object) bool { return k != limit.KindLog && o.Bytes() > keptBytes }

// Change changes a copy, and lets go of it if it becomes large.
func (c Copies) Change(k limit.Kind, copied limit.Object, change *limit.Change) {
	was := large(k, copied)
	if copied.Change(change); was || !large(k, copied) {
		return
	}
	for _, o := range c {
		if i := slices.Index(o.All[:o.used], copied); i >= 0 {
			o.All[i] = k.NewObject()
		}
	}
}

// Reset takes all copies back, and reports whether there were any. They must not be used after it.
func (c Copies) Reset() (any bool) {
	for i := range c {
		o := &c[i]
		any = any || o.used > 0
		for ; o.used > 0; o.used-- {
			// A copy must not keep a committed object in memory by sharing parts with it.
			old := o.All[o.used-1]
			if new(limit.Value).ObjectOf(o.kind).CopyTo(old); old.Bytes() > keptBytes {
				o.All[o.used-1] = o.kind.NewObject()
			}
		}
	}
	return any
}
