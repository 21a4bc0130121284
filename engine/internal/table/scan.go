package table

import (
	"github.com/stint-dev/stint/engine/limit"
)

// Scan shows records in the order of their place in memory. It begins at a cursor: 0, or the result of the
// previous call. It ends after looking at the given number of slots; done means that it has passed the last
// one. A record that exists from the first call to the last is always shown. One that comes, goes, or changes
// its kind meanwhile may be missed or shown twice. Cursors are below 2^32. Keys and values are valid only
// during the call, and f must not use the table.
func (t *Table) Scan(cursor uint64, slots int, f func(key []byte, v *limit.Value)) (next uint64, done bool) {
	return t.scanAndSetFlags(cursor, slots, 0, f)
}

// Dump is Scan for somebody outside who keeps the records. If one is deleted later, it needs a tombstone,
// even if no drain has shown it.
func (t *Table) Dump(cursor uint64, slots int, f func(key []byte, v *limit.Value)) (next uint64, done bool) {
	return t.scanAndSetFlags(cursor, slots, flagPersisted, f)
}

// scanAndSetFlags is Scan, and sets flags on each record that it shows.
func (t *Table) scanAndSetFlags(cursor uint64, slots int, flags uint8, f func(key []byte, v *limit.Value)) (next uint64, done bool) {
	n := max(int(cursor>>refBits), 1)
	offset := int(cursor&offsetMask) * slotUnit
	slots = max(slots, 1)
	for ; n < len(t.slab.pages); n, offset = n+1, 0 {
		p := &t.slab.pages[n]
		if slots <= 0 {
			t.value = limit.Value{}
			return uint64(n)<<refBits | uint64(offset/slotUnit), false
		}
		slots-- // an empty page costs something too
		if p.data == nil {
			continue
		}
		size := p.slotSize()
		// The page may have been freed and reused for another size.
		for at := (offset + size - 1) / size * size; at < int(p.carved)*size; at += size {
			if slots < 0 {
				t.value = limit.Value{}
				return uint64(n)<<refBits | uint64(at/slotUnit), false
			}
			slots--
			if rec := p.data[at:]; kindOf(rec) != limit.None {
				rec[offFlags] |= flags
				if flags&flagPersisted != 0 {
					t.markDumpInPatch(rec)
				}
				t.readValue(rec, &t.value)
				f(keyOf(rec), &t.value)
			}
		}
	}
	t.value = limit.Value{}
	return 0, true
}

// The keys of a table can be read in the order of the low 32 bits of their hashes. Unlike its place in memory, a key's
// place in that order never changes, and is the same in all tables with one hash function.

// RangeEnd returns the highest hash that KeysIn can read together with first. That is some 800 keys at most.
func (t *Table) RangeEnd(first uint32) uint32 {
	return first | ^uint32(0)>>t.index.segmentFor(first).depth
}

// KeysIn calls f with the keys whose hashes are from first to last, which must not be above RangeEnd(first). They may
// have expired. f must not keep key or change the table.
func (t *Table) KeysIn(first, last uint32, f func(key []byte)) {
	for s := t.index.segmentFor(first); s != nil; s = s.next {
		for l := range s.lines {
			for _, e := range s.lineAt(l) {
				if hash := uint32(e >> 32); e != 0 && hash >= first && hash <= last {
					f(keyOf(t.slab.slot(Ref(e))))
				}
			}
		}
	}
}
