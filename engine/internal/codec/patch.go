package codec

import (
	"encoding/binary"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
)

// A patch is what has happened to a large object between two checkpoints. Unless it is the tail of a Series, it
// is a sequence of steps:
//
//	guard   0, and the limit.Value.Digest that the following changes were made to (8 bytes, little endian)
//	change  as in the patch entry of a journal record, from the kind on
//
// It begins with a guard, and has another wherever a dump has read the value. Replay skips the changes after a guard
// that does not match, because the base already has them. So the patches of a key lead to its last value from any
// state that a checkpoint or a dump has shown.
const guardBytes = 9

// PatchLevel is the lowest FormatLevel with OpPatch.
const PatchLevel = 5

var errPatch = fmt.Errorf("%w: a patch is truncated, or does not fit its value", ErrDamaged)

// AppendGuard appends a guard.
func AppendGuard(dst []byte, digest uint64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, 0), digest)
}

// startsWithDigestGuard also tells a patch from an encoded value, which never begins with 0.
func startsWithDigestGuard(b []byte) bool { return len(b) >= guardBytes && b[0] == 0 }

// decodePatch splits off a patch, which follows its length, and checks what it can without the value.
func decodePatch(b []byte, c *Change) (rest []byte, err error) {
	r := EffectReader{B: b}
	patch := r.readLengthPrefixed(len(b))
	if isTailPatch(patch) {
		return r.B, decodeTailPatch(patch, c)
	}
	if !startsWithDigestGuard(patch) {
		return nil, errPatch
	}
	c.Steps = patch
	return r.B, ApplyPatch(patch, new(limit.Value), nil)
}

// ApplyPatch calls change with the changes that v lacks. change must make them to v.Object. Errors are those of
// change, or wrap ErrDamaged.
func ApplyPatch(patch []byte, v *limit.Value, change func(limit.Params, *limit.Change) error) error {
	var e Entry
	matches := false
	for r := (EffectReader{B: patch}); len(r.B) > 0; {
		if startsWithDigestGuard(r.B) {
			digest, large := v.Digest()
			matches, r.B = large && digest == binary.LittleEndian.Uint64(r.B[1:]), r.B[guardBytes:]
			continue
		}
		r.readEntryPatch(&e)
		if r.bad || (matches && e.Value.Kind != v.Kind) {
			return errPatch
		}
		if !matches {
			continue
		}
		if err := e.CanPatch(v.Object); err != nil {
			return err
		}
		v.Limit = e.Value.Limit
		if err := change(v.Limit, &e.Patch); err != nil {
			return err
		}
	}
	return nil
}

// Series is an object that consists of a head and a sorted list, which grows and changes near its end and expires at
// its front: a ledger, or an account of grants. A checkpoint holds only its tail, which is the other form of a patch:
//
//	tailMark, the kind, the sort key of the oldest entry, and the stored form of an object with only the last entries
//
// Unlike steps, a tail is absolute. It needs no guard and no memory between checkpoints, and its size does not depend
// on the number of changes.
//
// Replay may begin with a dump that is newer than some tails. The first of those removes the entries that came after
// it, and the tails in which they first appeared bring them back. If the dump shows a later object under the same key,
// the result means nothing until the whole value of that object replaces it.
type Series interface {
	limit.Object

	// ChangeTail is Change. If at most the last n entries differed from some earlier state, it returns how many do now.
	ChangeTail(c *limit.Change, n int) int
	// AppendTail appends the sort key of the oldest entry, and the stored form with at least the last n entries. It
	// reports false if that would save too little.
	AppendTail(dst []byte, n int) ([]byte, bool)
	// Splice takes the head and the entries of a decoded tail, and keeps its own earlier entries from oldest on. The
	// result is valid whatever the two held.
	Splice(tail limit.Object, oldest int64)
	// LevelOf returns the format level of a stored form.
	LevelOf(encoded []byte) int
}

// IsSeries reports whether the objects of a kind are a Series.
func IsSeries(k limit.Kind) bool { return k == limit.KindLedger || k == limit.KindGrants }

// tailMark begins neither a guard nor an encoded value, where it would be a ban without a kind.
const tailMark = 0x08

var errTail = fmt.Errorf("%w: the tail of a history or of grants is truncated, or a number is out of range", ErrDamaged)

// AppendTail appends the patch of a series of kind k whose last n entries have changed. It reports false if the whole
// value should be written instead.
func AppendTail(dst []byte, k limit.Kind, s Series, n int) ([]byte, bool) {
	return s.AppendTail(append(dst, tailMark, byte(k)), n)
}

func isTailPatch(b []byte) bool { return len(b) > 0 && b[0] == tailMark }

// tailFormatLevel returns the format level of the stored form in a tail.
func tailFormatLevel(patch []byte) int {
	r := EffectReader{B: patch[1:]}
	k := limit.Kind(r.readByte())
	r.readUvarint() // the sort key
	return new(limit.Value).ObjectOf(k).(Series).LevelOf(r.B)
}

// decodeTailPatch sets the Value and Oldest of c.
func decodeTailPatch(patch []byte, c *Change) error {
	r := EffectReader{B: patch[1:]}
	k, oldest := limit.Kind(r.readByte()), r.readUintUpTo(limit.MaxBan)
	if r.bad || !IsSeries(k) || !k.HasObject() {
		return errTail
	}
	tail := k.NewObject()
	rest, err := tail.Decode(r.B)
	if err != nil || len(rest) > 0 || tail.Valid(limit.Params{}) != nil {
		return errTail
	}
	c.Value, c.Oldest = limit.Value{Kind: k, Object: tail}, oldest
	return nil
}
