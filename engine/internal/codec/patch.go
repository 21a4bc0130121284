package codec

import (
	"encoding/binary"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
)

// A patch holds the changes to a large object between two checkpoints. It is either the tail of a Series, or a
// sequence of steps of two kinds:
//
//	guard   0, then the limit.Value.Digest of the value that the next changes apply to (8 bytes, little endian)
//	change  as written by AppendObjectChange
//
// The first step is a guard, and there is another guard at each point where a dump read the value. Replay skips the
// changes after a guard that does not match, because the base value already includes them. Replaying a key's
// patches therefore yields its latest value, starting from any checkpoint or dump.
const guardBytes = 9

// PatchLevel is the lowest FormatLevel with OpPatch.
const PatchLevel = 5

var errPatch = fmt.Errorf("%w: a patch is truncated, or does not match the value that it applies to", ErrDamaged)

// AppendGuard appends a guard step: the changes after it apply only to a value with this digest.
func AppendGuard(dst []byte, digest uint64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, 0), digest)
}

// startsWithDigestGuard reports whether b begins with a guard step. An encoded value cannot be mistaken for a
// guard, because its first byte is never 0.
func startsWithDigestGuard(b []byte) bool { return len(b) >= guardBytes && b[0] == 0 }

// decodePatch decodes a length-prefixed patch into c, and validates it as far as is possible without the target
// value.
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

// ApplyPatch calls the change callback for each change in patch that v does not include yet. The callback must
// apply it to v.Object. Errors come from the callback or wrap ErrDamaged.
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

// Series is an object that consists of a header and a sorted list, such as a usage history or a grants account. The
// list grows and changes near its end, and expires from the front. A checkpoint therefore needs only the tail of
// the list, which it stores as a tail patch:
//
//	tailMark, the kind, the sort key of the oldest entry, and an encoded object with only the last entries
//
// Unlike a patch of steps, a tail is idempotent. It needs no guard and no buffer between checkpoints, and repeated
// changes to one entry do not make it larger.
//
// Replay may start from a dump that is newer than some tails. The first such tail removes the newer entries, and
// later tails restore them. If the key was recreated before the dump, old tails are applied to the wrong object,
// and the result is meaningless until replay reaches the full value of the new object.
type Series interface {
	limit.Object

	// ChangeTail applies c like Change. n is an upper bound on the number of modified entries at the end of the
	// list, and the result is that bound after the change.
	ChangeTail(c *limit.Change, n int) int
	// AppendTail appends the sort key of the oldest entry, then the object's encoding with at least the last n
	// entries. It returns false if this would save too little over the full encoding.
	AppendTail(dst []byte, n int) ([]byte, bool)
	// Splice applies a decoded tail. The receiver takes the tail's header and entries, and keeps its own earlier
	// entries whose sort key is at least oldest. The result is valid even if the two objects are unrelated.
	Splice(tail limit.Object, oldest int64)
	// LevelOf returns the format level needed to read an encoded object.
	LevelOf(encoded []byte) int
}

// IsSeries reports whether the objects of a kind are a Series.
func IsSeries(k limit.Kind) bool { return k == limit.KindLedger || k == limit.KindGrants }

// tailMark is the first byte of a tail patch. Other patches begin with 0. No encoded value begins with this byte,
// because it would have the ban flag but no kind.
const tailMark = 0x08

var errTail = fmt.Errorf("%w: a patch to a usage history or grants record is truncated, or has a number out of range", ErrDamaged)

// AppendTail appends the patch of a series of kind k whose last n entries have changed. It reports false if the whole
// value should be written instead.
func AppendTail(dst []byte, k limit.Kind, s Series, n int) ([]byte, bool) {
	return s.AppendTail(append(dst, tailMark, byte(k)), n)
}

func isTailPatch(b []byte) bool { return len(b) > 0 && b[0] == tailMark }

// tailFormatLevel returns the format level of the object encoded in a tail patch.
func tailFormatLevel(patch []byte) int {
	r := EffectReader{B: patch[1:]}
	k := limit.Kind(r.readByte())
	r.readUvarint() // skip the sort key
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
