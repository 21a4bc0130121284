package codec

import (
	"bytes"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Written encodes changes, and tracks their number and the format level that they need.
type Written struct {
	Keys  int
	Level int // lowest FormatLevel that can read all changes written; 0 means any
}

// Count counts one change in database db, and raises Level to the level that introduced db.
func (w *Written) Count(db uint8) {
	w.Keys++
	w.Level = max(w.Level, int(SpaceOf(db).level))
}

// LevelIn returns the format level needed to store v in database db. It differs from v.Level only for saved counts,
// which are strings whose level depends on their contents.
func LevelIn(db uint8, v *limit.Value) int {
	if SpaceOf(db).Base == Saved && hasOverrideEnd(v) {
		return policy.UndoLevel
	}
	return v.Level()
}

func hasOverrideEnd(v *limit.Value) bool {
	record, ok := v.Object.(*data.Object)
	if !ok || record.Type() != data.String {
		return false
	}
	var text data.Value
	record.Open(&text)
	end, _ := savedcount.CutOverrideEnd(text.Text(), 0)
	return end.Until != 0
}

// Put appends the value of a key.
func (w *Written) Put(dst []byte, db uint8, key []byte, v *limit.Value) []byte {
	w.Count(db)
	w.Level = max(w.Level, LevelIn(db, v))
	return AppendPut(dst, db, key, v)
}

// Saved is like Put, but takes an already encoded value or patch.
func (w *Written) Saved(dst []byte, db uint8, key, value []byte) []byte {
	w.Count(db)
	switch {
	case startsWithDigestGuard(value):
		w.Level = max(w.Level, PatchLevel)
	case isTailPatch(value):
		w.Level = max(w.Level, policy.InvoiceLevel, tailFormatLevel(value))
	default:
		w.Level = max(w.Level, limit.LevelOf(value))
		if SpaceOf(db).Base == Saved {
			v, _, _ := limit.DecodeValue(value)
			w.Level = max(w.Level, LevelIn(db, &v))
		}
		return append(AppendHead(dst, OpPut, db, key), value...)
	}
	return append(appendNumbers(AppendHead(dst, OpPatch, db, key), int64(len(value))), value...)
}

// Policies appends all policies.
func (w *Written) Policies(dst []byte, s *policy.Set) []byte {
	w.Level = max(w.Level, s.Level())
	s.All(func(op uint8, body []byte) {
		w.Keys++
		dst = AppendHead(dst, Op(op), 0, body)
	})
	return dst
}

// Large collects snapshots of large values while a lock is held, so that the slow encoding can happen after the
// lock is released.
type Large []struct {
	Key   []byte
	Value limit.Value
}

// Take adds a snapshot of v to l if v is large enough to be shared, and reports whether it did.
func (l *Large) Take(key []byte, v *limit.Value) bool {
	shared, ok := v.Share()
	if ok {
		*l = append(*l, struct {
			Key   []byte
			Value limit.Value
		}{bytes.Clone(key), shared})
	}
	return ok
}
