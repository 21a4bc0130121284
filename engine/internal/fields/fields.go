// Package fields encodes and decodes the records in hidden databases, which consist of unsigned varints and
// length-prefixed strings.
package fields

import "encoding/binary"

// Append appends numbers as unsigned varints. They must not be negative.
func Append(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// AppendText appends a length-prefixed string.
func AppendText[T string | []byte](dst []byte, text T) []byte {
	return append(Append(dst, int64(len(text))), text...)
}

// Reader consumes fields from Rest. After a truncated or out-of-range field, Bad is set and all reads return zero
// values.
type Reader struct {
	Rest []byte
	Bad  bool
}

// maxNumberBytes is the length of the longest 63-bit varint.
const maxNumberBytes = 9

// Number reads a varint from 0 to maxValue. It avoids the slower binary.Uvarint, because each check that records
// usage history reads a dozen numbers.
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

// Text reads a length-prefixed string of at most maxLen bytes. The result aliases Rest.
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
