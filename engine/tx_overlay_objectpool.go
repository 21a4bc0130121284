package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/limit"
)

// copyPool allocates the private copies of objects that an overlay modifies. Every copy stays valid until reset.
// The pool reuses up to maxPooledItems copies of each kind, of up to maxPooledBytes each.
type copyPool []copiesOfKind

// copiesOfKind holds the pooled objects of one kind. all[:used] are in use.
type copiesOfKind struct {
	all  []limit.Object
	kind limit.Kind
	used int
}

// copy makes a copy of an object of kind k.
func (c *copyPool) copy(k limit.Kind, from limit.Object) limit.Object {
	i := slices.IndexFunc(*c, func(o copiesOfKind) bool { return o.kind == k })
	if i < 0 {
		i = len(*c)
		*c = append(*c, copiesOfKind{kind: k})
	}
	o := &(*c)[i]
	if o.used == maxPooledItems {
		return copyObject(k.NewObject(), from)
	}
	if o.used == len(o.all) {
		o.all = append(o.all, k.NewObject())
	}
	to := o.all[o.used]
	o.used++
	if isTooLargeToPool(k, from) {
		to = k.NewObject()
	}
	return copyObject(to, from)
}

func copyObject(to, from limit.Object) limit.Object {
	if g, ok := from.(*limit.Leases); ok {
		g.View(to.(*limit.Leases))
	} else {
		from.CopyTo(to)
	}
	return to
}

// isTooLargeToPool reports whether a copy of o should be left to the garbage collector. Savepoints copy an object
// repeatedly, and large copies must not pile up until reset. A copy of a sliding log, usage history or grant
// account shares its entries with the original, so it is never large.
func isTooLargeToPool(k limit.Kind, o limit.Object) bool {
	if d, ok := o.(*data.Object); ok {
		return d.CopyBytes() > maxPooledBytes
	}
	return k != limit.KindLog && k != limit.KindLedger && k != limit.KindGrants && o.Bytes() > maxPooledBytes
}

// change applies a change to a copy, and removes the copy from the pool if it has become too large.
func (c copyPool) change(k limit.Kind, copied limit.Object, change *limit.Change) {
	was := isTooLargeToPool(k, copied)
	copied.Change(change)
	if was || !isTooLargeToPool(k, copied) {
		return
	}
	for _, o := range c {
		if i := slices.Index(o.all[:o.used], copied); i >= 0 {
			o.all[i] = k.NewObject()
		}
	}
}

// reset returns all copies to the pool, and reports whether any were in use. They must not be used afterwards.
func (c copyPool) reset() (any bool) {
	for i := range c {
		o := &c[i]
		any = any || o.used > 0
		for ; o.used > 0; o.used-- {
			// Clear the copy, so that shared parts do not keep a committed object from being garbage collected.
			old := o.all[o.used-1]
			new(limit.Value).ObjectOf(o.kind).CopyTo(old)
			if old.Bytes() > maxPooledBytes {
				o.all[o.used-1] = o.kind.NewObject()
			}
		}
	}
	return any
}
