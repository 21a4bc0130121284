package data

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// rowLayout describes the fields of a row and the sort order of rows.
//
//	type        fields                     order
//	list        text                       position in the list
//	set         text                       text
//	hash        text, value                text
//	sorted set  score of 8 bytes, text     score, then text; in the index: text
//
// text and value are each encoded as a length (uvarint) followed by the bytes.
type rowLayout struct {
	score, value bool
	order        order
}

type order uint8

const (
	byPosition order = iota
	byText
	byScore
)

const scoreBytes = 8

// Row is a list element, a set or sorted set member, or a hash field. Its slices are valid until the value changes.
type Row struct {
	Score       float64 // sorted sets only
	Text, Value []byte  // Text is the element, member or field name; Value is for hashes only
}

// decodeRow reads the row at the front of b.
func (s rowLayout) decodeRow(b []byte, r *Row) (rest []byte) {
	if s.score {
		r.Score = decodeScore(b)
		b = b[scoreBytes:]
	}
	r.Text, b = decodeText(b)
	if s.value {
		r.Value, b = decodeText(b)
	}
	return b
}

// appendRow appends the encoding of r to b.
func (s rowLayout) appendRow(b []byte, r *Row) []byte {
	if s.score {
		b = appendScore(b, r.Score)
	}
	b = appendText(b, r.Text)
	if s.value {
		b = appendText(b, r.Value)
	}
	return b
}

// compare returns -1, 0 or 1 if a sorts before, equal to or after b.
func (s rowLayout) compare(a, b *Row) int {
	if s.order == byScore && a.Score != b.Score {
		if a.Score < b.Score {
			return -1
		}
		return 1
	}
	return bytes.Compare(a.Text, b.Text)
}

// compareAt compares the encoded row at b[at:] with want.
func (s rowLayout) compareAt(b []byte, at int, want *Row) int {
	if s.order == byScore {
		if score := decodeScore(b[at:]); score < want.Score {
			return -1
		} else if score > want.Score {
			return 1
		}
	}
	if s.score {
		at += scoreBytes
	}
	from, to := textBounds(b, at)
	return bytes.Compare(b[from:to], want.Text)
}

// searchStride is how many rows rowLayout.search skips between comparisons. Comparing a row costs several times as
// much as skipping it.
const searchStride = 8

// search returns the offset in b of the first row >= want, the number of rows before that row, and whether the row
// equals want.
func (s rowLayout) search(b []byte, want *Row) (at, before int, equal bool) {
	for {
		ahead, n := s.skipUpTo(b, at, searchStride)
		if ahead == len(b) || s.compareAt(b, ahead, want) > 0 {
			break
		}
		at, before = ahead, before+n
	}
	for ; at < len(b); before++ {
		if c := s.compareAt(b, at, want); c >= 0 {
			return at, before, c == 0
		}
		at, _ = s.skipUpTo(b, at, 1)
	}
	return at, before, false
}

// textBounds returns the start and end offsets of the length-prefixed string at b[at:].
func textBounds(b []byte, at int) (from, to int) {
	size := int(b[at])
	for shift := uint(7); b[at] >= 0x80; shift += 7 { // with binary.Uvarint, this function would not be inlined
		at++
		size += (int(b[at]) - 1) << shift // subtracting 1 cancels the previous byte's continuation bit
	}
	return at + 1, at + 1 + size
}

func decodeText(b []byte) (s, rest []byte) {
	from, to := textBounds(b, 0)
	return b[from:to], b[to:]
}

func appendText(b, s []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func decodeScore(b []byte) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(b)) }

func appendScore(b []byte, f float64) []byte {
	return binary.LittleEndian.AppendUint64(b, math.Float64bits(f))
}

// skipRows returns the offset just past the first n rows of b.
func (s rowLayout) skipRows(b []byte, n int) int {
	end, _ := s.skipUpTo(b, 0, n)
	return end
}

// skipUpTo skips up to maxRows rows of b, starting at offset at. It returns the new offset and the number of rows
// skipped.
func (s rowLayout) skipUpTo(b []byte, at, maxRows int) (end, n int) {
	head := 0
	if s.score {
		head = scoreBytes
	}
	for ; n < maxRows && at < len(b); n++ {
		_, at = textBounds(b, at+head)
		if s.value {
			_, at = textBounds(b, at)
		}
	}
	return at, n
}

var errRows = errors.New("invalid row encoding")

// countRows returns the number of rows encoded in b.
func (s rowLayout) countRows(b []byte) (n int) {
	_, n = s.skipUpTo(b, 0, len(b))
	return n
}

// validateRows checks that b holds well-formed rows in the right order, and returns their number.
func (s rowLayout) validateRows(b []byte) (n int, err error) {
	var last Row
	for len(b) > 0 {
		var row Row
		if s.score {
			if len(b) < 8 || math.IsNaN(decodeScore(b)) {
				return 0, fmt.Errorf("%w: score is truncated or NaN", errRows)
			}
			row.Score, b = decodeScore(b), b[8:]
		}
		for _, to := range []*[]byte{&row.Text, &row.Value} {
			if to == &row.Value && !s.value {
				break
			}
			size, w := binary.Uvarint(b)
			if w <= 0 || size > uint64(len(b)-w) || (w > 1 && size>>(7*(w-1)) == 0) {
				return 0, fmt.Errorf("%w: invalid string length", errRows)
			}
			*to, b = b[w:w+int(size)], b[w+int(size):]
		}
		if n > 0 && s.order != byPosition && s.compare(&last, &row) >= 0 {
			return 0, fmt.Errorf("%w: rows are not in ascending order", errRows)
		}
		last = row
		n++
	}
	return n, nil
}

// Check validates b as an encoded value of type t. Errors wrap ErrDamaged.
func Check(t Type, b []byte) error {
	if t == String {
		return nil
	}
	if t&orderedFlag != 0 {
		return checkOrdered(t&^orderedFlag, b)
	}
	if t < String || t > Hash {
		return fmt.Errorf("%w: unknown value type %d", ErrDamaged, t)
	}
	n, err := layouts[t].validateRows(b)
	if err == nil && n == 0 {
		err = errors.New("the collection has no elements")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// Append appends the value in the form that Open reads. Equal values have equal bytes.
func (v *Value) Append(dst []byte) []byte {
	if v.Type == String {
		return append(dst, v.text...)
	}
	if v.ordered {
		dst = appendText(dst, v.positions)
	}
	v.applyPendingIfNeeded()
	if len(v.pending.changes) == 0 {
		v.rows.forEachPage(func(b []byte) { dst = append(dst, b...) })
		return dst
	}
	for rank, end := 0, v.Len(); rank < end; {
		b, n := v.readRows(rank, end-rank)
		dst = append(dst, b...)
		rank += n
	}
	return dst
}
