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

// Number reads a number from 0 to most.
func (r *Reader) Number(most int64) int64 {
	x, n := binary.Uvarint(r.Rest)
	if n <= 0 || x > uint64(most) {
		r.Rest, r.Bad = nil, true
		return 0
	}
	r.Rest = r.Rest[n:]
	return int64(x)
}

// Text reads a text of at most so many bytes. It shares the memory of Rest.
func (r *Reader) Text(most int64) []byte {
	n := r.Number(most)
	if n > int64(len(r.Rest)) {
		r.Rest, r.Bad = nil, true
		return nil
	}
	text := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return text
}
