package data

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// rowLayout says what a row has and by what rows are in order.
//
//	list        text                       order of insertion
//	set         text                       text
//	hash        text, value                text
//	sorted set  score of 8 bytes, text     score, then text; in the index: text
//
// A text is its length (uvarint) and its bytes.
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

// Row is one row of a value. Its texts are valid until the value changes.
type Row struct {
	Score       float64 // of a sorted set
	Text, Value []byte  // element, member or field; and the field's value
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

// appendRow writes a row.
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

// compare is the order of two rows.
func (s rowLayout) compare(a, b *Row) int {
	if s.order == byScore && a.Score != b.Score {
		if a.Score < b.Score {
			return -1
		}
		return 1
	}
	return bytes.Compare(a.Text, b.Text)
}

// compareAt is compare for the row at an offset of b.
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

// searchStride is how many rows search skips between comparisons, which cost several times as much as skipping.
const searchStride = 8

// search returns the offset of the first row of b that is not before want, how many rows are, and whether it is
// equal.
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

// textBounds returns the bounds of the text whose length is at an offset of b.
func textBounds(b []byte, at int) (from, to int) {
	size := int(b[at])
	for shift := uint(7); b[at] >= 0x80; shift += 7 { // with binary.Uvarint, this function would not be inlined
		at++
		size += (int(b[at]) - 1) << shift // the 1 takes off the continuation bit of the byte before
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

// skipRows is how many bytes the first n rows of b have.
func (s rowLayout) skipRows(b []byte, n int) int {
	end, _ := s.skipUpTo(b, 0, n)
	return end
}

// skipUpTo skips most rows from an offset of b on, or all that are left. It returns the offset after them.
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

var errRows = errors.New("rows that nothing can have written")

// countRows is how many rows b is.
func (s rowLayout) countRows(b []byte) (n int) {
	_, n = s.skipUpTo(b, 0, len(b))
	return n
}

// validateRows says whether bytes are rows that can have been written, and how many.
func (s rowLayout) validateRows(b []byte) (n int, err error) {
	var last Row
	for len(b) > 0 {
		var row Row
		if s.score {
			if len(b) < 8 || math.IsNaN(decodeScore(b)) {
				return 0, fmt.Errorf("%w: a score", errRows)
			}
			row.Score, b = decodeScore(b), b[8:]
		}
		for _, to := range []*[]byte{&row.Text, &row.Value} {
			if to == &row.Value && !s.value {
				break
			}
			size, w := binary.Uvarint(b)
			if w <= 0 || size > uint64(len(b)-w) || (w > 1 && size>>(7*(w-1)) == 0) {
				return 0, fmt.Errorf("%w: the length of a text", errRows)
			}
			*to, b = b[w:w+int(size)], b[w+int(size):]
		}
		if n > 0 && s.order != byPosition && s.compare(&last, &row) >= 0 {
			return 0, fmt.Errorf("%w: not in order", errRows)
		}
		last = row
		n++
	}
	return n, nil
}

// Check reports whether b is a valid value of type t. Errors wrap ErrDamaged.
func Check(t Type, b []byte) error {
	if t == String {
		return nil
	}
	if t < String || t > Hash {
		return fmt.Errorf("%w: type %d", ErrDamaged, t)
	}
	n, err := layouts[t].validateRows(b)
	if err == nil && n == 0 {
		err = errors.New("no rows")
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
