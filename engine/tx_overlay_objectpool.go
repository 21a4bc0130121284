package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/limit"
)

// copyPool makes the copies of objects that an overlay changes in place of the committed ones. All copies since the
// last reset may be in use at the same time. It reuses the memory of maxPooledItems copies of each kind, of up to maxPooledBytes.
type copyPool []copiesOfKind

// copiesOfKind are copies of one kind. The first ones are in use.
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

// isTooLargeToPool reports whether a copy is left to the garbage collector. Savepoints copy an object again and again, and
// those copies must not pile up until reset. A copy of a log, a ledger or an account shares its entries,
// so it is never large.
func isTooLargeToPool(k limit.Kind, o limit.Object) bool {
	if d, ok := o.(*data.Object); ok {
		return d.CopyBytes() > maxPooledBytes
	}
	return k != limit.KindLog && k != limit.KindLedger && k != limit.KindGrants && o.Bytes() > maxPooledBytes
}

// change changes a copy, and lets go of it if it becomes large.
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

// reset takes all copies back, and reports whether there were any. They must not be used after it.
func (c copyPool) reset() (any bool) {
	for i := range c {
		o := &c[i]
		any = any || o.used > 0
		for ; o.used > 0; o.used-- {
			// A copy must not keep a committed object in memory by sharing parts with it.
			old := o.all[o.used-1]
			new(limit.Value).ObjectOf(o.kind).CopyTo(old)
			if old.Bytes() > maxPooledBytes {
				o.all[o.used-1] = o.kind.NewObject()
			}
		}
	}
	return any
}
