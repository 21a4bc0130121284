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

// isGuard also tells a patch from an encoded value, which never begins with 0.
func isGuard(b []byte) bool { return len(b) >= guardBytes && b[0] == 0 }

// decodePatch splits off a patch, which follows its length, and checks what it can without the value.
func decodePatch(b []byte, c *Change) (rest []byte, err error) {
	r := EffectReader{B: b}
	patch := r.sized(len(b))
	if isTail(patch) {
		return r.B, decodeTail(patch, c)
	}
	if !isGuard(patch) {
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
		if isGuard(r.B) {
			digest, large := v.Digest()
			matches, r.B = large && digest == binary.LittleEndian.Uint64(r.B[1:]), r.B[guardBytes:]
			continue
		}
		r.entryPatch(&e)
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
