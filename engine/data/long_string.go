package data

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/internal/statehash"
)

// A long string is a string of more than pageBytes. It is stored in a single slice, not in pages. Copies of the
// value share that slice until they write to it.

// maxText is the maximum length in bytes of a string after a write, as in Redis.
const maxText = 512 << 20

// AppendWrite appends an encoded change that writes part at offset in a long string, zero-padding the string if it
// is shorter than offset. ok is false if o is not a long string, or the result would be too long. The change needs
// format level 5.
func (o *Object) AppendWrite(dst []byte, offset int, part []byte) (change []byte, ok bool) {
	if !o.canWriteText(uint64(offset), part) {
		return dst, false
	}
	return append(binary.AppendUvarint(append(dst, changeText), uint64(offset)), part...), true
}

func (o *Object) canWriteText(offset uint64, part []byte) bool {
	return o.typ == String && o.large != nil && offset <= maxText && offset+uint64(len(part)) <= maxText
}

// textCapacityFor returns the capacity that a long string will have after a write that ends at offset end.
func (v *Value) textCapacityFor(end int) int {
	if end <= cap(v.text) {
		return cap(v.text)
	}
	return max(end, cap(v.text)+cap(v.text)/16)
}

func (v *Value) writeText(offset int, part []byte) {
	from, end := min(offset, len(v.text)), offset+len(part)
	v.textDigest -= v.sumBlockHashes(from, end)
	if v.borrowed || end > cap(v.text) {
		v.text, v.borrowed = append(make([]byte, 0, v.textCapacityFor(end)), v.text...), false
	}
	v.text = v.text[:max(len(v.text), end)] // the string never shrinks, so its spare capacity is still zeroed
	copy(v.text[offset:], part)
	v.textDigest += v.sumBlockHashes(from, end)
}

// sumBlockHashes sums the hashes of the blocks that overlap a range of a string.
func (v *Value) sumBlockHashes(from, to int) (sum uint64) {
	const block = 256
	for at := from - from%block; at < min(to, len(v.text)); at += block {
		sum += statehash.Words(statehash.Bytes(v.text[at:min(at+block, len(v.text))]), int64(at))
	}
	return sum
}
