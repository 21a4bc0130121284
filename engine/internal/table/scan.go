package table

import (
	"github.com/stint-dev/stint/engine/limit"
)

// Scan calls f for records in memory order, starting at cursor, which is 0 or the result of the previous call. It
// stops after examining the given number of slots, and done reports that the scan is complete. A record that is
// created, is deleted or moves during the scan (see Put) may be missed or visited twice. Every other record is
// visited. Cursors are below 2^32. Keys and values are valid only during the call, and f must not use the table.
func (t *Table) Scan(cursor uint64, slots int, f func(key []byte, v *limit.Value)) (next uint64, done bool) {
	return t.scanAndSetFlags(cursor, slots, 0, f)
}

// Dump is like Scan, but marks the records as persisted. Deleting one later then produces a tombstone, even if no
// drain has emitted it.
func (t *Table) Dump(cursor uint64, slots int, f func(key []byte, v *limit.Value)) (next uint64, done bool) {
	return t.scanAndSetFlags(cursor, slots, flagPersisted, f)
}

// scanAndSetFlags implements Scan and Dump. It sets flags on each record that it visits.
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
		slots-- // count each page as a slot, to bound the work spent on empty pages
		if p.data == nil {
			continue
		}
		size := p.slotSize()
		// Round the offset up to a slot boundary, because the page may have been reused for another slot size.
		for at := (offset + size - 1) / size * size; at < int(p.carved)*size; at += size {
			if slots < 0 {
				t.value = limit.Value{}
				return uint64(n)<<refBits | uint64(at/slotUnit), false
			}
			slots--
			if rec := p.data[at:]; kindOf(rec) != limit.None {
				t.prefetchForScan(n, at, 0)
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

// RangeEnd and KeysIn iterate over keys by the low 32 bits of their hashes. Unlike memory order, hash order never
// changes, and is the same in all tables that use the same hash function.

// RangeEnd returns the last hash of the index segment that contains the given hash. A segment holds at most about
// 800 keys, and can be read by one call to KeysIn.
func (t *Table) RangeEnd(first uint32) uint32 {
	return first | ^uint32(0)>>t.index.segmentFor(first).depth
}

// KeysIn calls f for each key, expired or not, whose hash is in [first, last]. last must not exceed
// RangeEnd(first). f must not retain key or modify the table.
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
