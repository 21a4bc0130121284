// Package fields encodes and reads the records of hidden databases, which consist of unsigned varints, and of texts
// that follow their length.
package fields

import "encoding/binary"

// Append appends numbers, none below 0.
func Append(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// AppendText appends a text after its length.
func AppendText[T string | []byte](dst []byte, text T) []byte {
	return append(Append(dst, int64(len(text))), text...)
}

// Reader reads fields off Rest. After one that is missing or out of range it is Bad, and returns only zeros.
type Reader struct {
	Rest []byte
	Bad  bool
}

// maxNumberBytes hold the 63 bits of a number.
const maxNumberBytes = 9

// Number reads a number from 0 to most. Each check with a history reads a dozen, and binary.Uvarint is slower.
func (r *Reader) Number(maxValue int64) int64 {
	var x int64
	weight := int64(1)
	for i, b := range r.Rest {
		x += int64(b&0x7f) * weight
		if b < 0x80 {
			if i >= maxNumberBytes || x > maxValue {
				break
			}
			r.Rest = r.Rest[i+1:]
			return x
		}
		weight <<= 7
	}
	*r = Reader{Bad: true}
	return 0
}

// Text reads a text of at most so many bytes. It shares the memory of Rest.
func (r *Reader) Text(maxLen int64) []byte {
	n := r.Number(maxLen)
	if n > int64(len(r.Rest)) {
		r.Rest, r.Bad = nil, true
		return nil
	}
	text := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return text
}
