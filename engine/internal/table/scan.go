package table

// The keys of a table can be read in the order of the low 32 bits of their hashes. Unlike its place in memory, a key's
// place in that order never changes, and is the same in all tables with one hash function.

// RangeEnd returns the highest hash that KeysIn can read together with first. That is some 800 keys at most.
func (t *Table) RangeEnd(first uint32) uint32 {
	return first | ^uint32(0)>>t.index.first(first).depth
}

// KeysIn calls f with the keys whose hashes are from first to last, which must not be above RangeEnd(first). They may
// have expired. f must not keep key or change the table.
func (t *Table) KeysIn(first, last uint32, f func(key []byte)) {
	for s := t.index.first(first); s != nil; s = s.next {
		for l := range s.lines {
			for _, e := range s.line(l) {
				if hash := uint32(e >> 32); e != 0 && hash >= first && hash <= last {
					f(keyOf(t.slab.slot(Ref(e))))
				}
			}
		}
	}
}
