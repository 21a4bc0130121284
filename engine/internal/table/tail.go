package table

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// The record of a codec.Series says how much of it the next drain must show. That takes the unused half of the word with
// the object's number, so it needs no memory:
//
//	0      all of it. Storing an object sets this
//	1 + n  the head and the last n entries, because a drain or Load has shown the others
const offTail = headerBytes + 4

// tailOf returns how many entries of a series have changed. ok is false if all of the record must be shown.
func tailOf(rec []byte) (n int, ok bool) {
	stored := binary.LittleEndian.Uint32(rec[offTail:])
	return int(stored) - 1, stored > 0
}

func setTail(rec []byte, n int) { binary.LittleEndian.PutUint32(rec[offTail:], uint32(n+1)) }

func forgetTail(rec []byte) { binary.LittleEndian.PutUint32(rec[offTail:], 0) }

// changeSeries changes the series of a record that was touched.
func (t *Table) changeSeries(rec []byte, c *limit.Change) {
	n, ok := tailOf(rec)
	n = t.objectOf(rec).(codec.Series).ChangeTail(c, max(n, 0))
	if ok {
		setTail(rec, n)
	}
}

// takeTail returns the patch of a series that is being drained, or nil if it must be shown whole. It is valid until
// the next use of the table.
func (t *Table) takeTail(rec []byte) []byte {
	d := &t.dirt
	n, ok := tailOf(rec)
	setTail(rec, 0)
	if !ok || !d.patching {
		return nil
	}
	tail, ok := codec.AppendTail(d.buf[:0], kindOf(rec), t.objectOf(rec).(codec.Series), n)
	if cap(tail) <= logChunkRoom {
		d.buf = tail
	}
	if !ok {
		return nil
	}
	return tail
}

// LoadTail is Load for the tail of a series. If the key has none, a later change deletes or replaces it.
func (t *Table) LoadTail(hash uint64, key []byte, tail *limit.Value, oldest int64) {
	ref := t.Find(hash, key)
	if ref == NoRef || t.Kind(ref) != tail.Kind {
		return
	}
	rec := t.slab.slot(ref)
	t.loading = true
	t.touch(ref, rec)
	t.loading = false
	s := t.objectOf(rec).(codec.Series)
	t.countPersistent(rec, -1)
	t.acct.give(s.Bytes())
	s.Splice(tail.Object, oldest)
	t.acct.must(s.Bytes())
	t.countPersistent(rec, +1)
	t.slab.lower(ref, s.Until(limit.Params{}))
}
