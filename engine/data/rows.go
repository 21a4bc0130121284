package data

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// shape says what a row has and by what rows are in order.
//
//	list        text                       order of insertion
//	set         text                       text
//	hash        text, value                text
//	sorted set  score of 8 bytes, text     score, then text; in the index: text
//
// A text is its length (uvarint) and its bytes.
type shape struct {
	score, value bool
	order        order
}

type order uint8

const (
	byPlace order = iota
	byText
	byScore
)

// Row is one row of a value. Its texts are valid until the value changes.
type Row struct {
	Score       float64 // of a sorted set
	Text, Value []byte  // element, member or field; and the field's value
}

// next reads the row at the front of b.
func (s shape) next(b []byte, r *Row) (rest []byte) {
	if s.score {
		r.Score = scoreOf(b)
		b = b[8:]
	}
	r.Text, b = text(b)
	if s.value {
		r.Value, b = text(b)
	}
	return b
}

// append writes a row.
func (s shape) append(b []byte, r *Row) []byte {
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
func (s shape) compare(a, b *Row) int {
	if s.order == byScore && a.Score != b.Score {
		if a.Score < b.Score {
			return -1
		}
		return 1
	}
	return bytes.Compare(a.Text, b.Text)
}

func text(b []byte) (s, rest []byte) {
	if n := int(b[0]); n < 0x80 { // most
		return b[1 : 1+n], b[1+n:]
	}
	n, w := binary.Uvarint(b)
	return b[w : w+int(n)], b[w+int(n):]
}

func appendText(b, s []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func scoreOf(b []byte) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(b)) }

func appendScore(b []byte, f float64) []byte {
	return binary.LittleEndian.AppendUint64(b, math.Float64bits(f))
}

// skip is how many bytes the first n rows of b have.
func (s shape) skip(b []byte, n int) int {
	rest := b
	for range n {
		if s.score {
			rest = rest[8:]
		}
		_, rest = text(rest)
		if s.value {
			_, rest = text(rest)
		}
	}
	return len(b) - len(rest)
}

var errRows = errors.New("rows that nothing can have written")

// count is how many rows b is.
func (s shape) count(b []byte) (n int) {
	var row Row
	for ; len(b) > 0; n++ {
		b = s.next(b, &row)
	}
	return n
}

// check says whether bytes are rows that can have been written, and how many.
func (s shape) check(b []byte) (n int, err error) {
	var last Row
	for len(b) > 0 {
		var row Row
		if s.score {
			if len(b) < 8 || math.IsNaN(scoreOf(b)) {
				return 0, fmt.Errorf("%w: a score", errRows)
			}
			row.Score, b = scoreOf(b), b[8:]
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
		if n > 0 && s.order != byPlace && s.compare(&last, &row) >= 0 {
			return 0, fmt.Errorf("%w: not in order", errRows)
		}
		last = row
		n++
	}
	return n, nil
}
