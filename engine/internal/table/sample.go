package table

import "github.com/stint-dev/stint/engine/limit"

// Sample calls f for about n records, expired or not, or for all records if there are at most n. Its work does not
// depend on the size of the table. Keys and values are valid only during the call, and f must not use the table.
//
// The sample is the start of the index. It is unbiased, because the hash alone selects a record, whereas the records
// of a page tend to have the same age and kind. Lines are read whole, because older entries come first in a line.
func (t *Table) Sample(n int, f func(key []byte, v *limit.Value)) {
	dir := t.index.dir
	n = min(n, t.n)
	for i := 0; n > 0; i += len(dir) >> dir[i].depth {
		for s := dir[i]; s != nil && n > 0; s = s.next {
			for l := uint32(0); l < s.lines && n > 0; l++ {
				n -= t.visitLine(s.lineAt(l), f)
			}
		}
	}
	t.value = limit.Value{}
}

// visitLine calls f for the records of an index line, and returns their number.
func (t *Table) visitLine(line *indexLine, f func(key []byte, v *limit.Value)) (n int) {
	// Touch all records first, so that their cache misses overlap.
	for ; n < lineWords && line[n] != 0; n++ {
		t.sink += uint64(t.slab.slot(Ref(line[n]))[offKind])
	}
	for _, entry := range line[:n] {
		rec := t.slab.slot(Ref(entry))
		t.readValue(rec, &t.value)
		f(keyOf(rec), &t.value)
	}
	return n
}

// EstimateLive estimates CountLive from a sample of about n records, where n is positive. The result is exact if the
// table has at most n records, or none that has expired.
func (t *Table) EstimateLive(now int64, n int) int {
	if t.n == 0 || now < t.slab.minExpiry {
		return t.n
	}
	var seen, live int64
	t.Sample(n, func(_ []byte, v *limit.Value) {
		seen++
		if v.Expiry() > now {
			live++
		}
	})
	return int((int64(t.n)*live + seen/2) / seen)
}
