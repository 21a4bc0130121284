package data

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Redis lists a small hash or set in insertion order (a listpack), and a set that has only ever held integers in
// numeric order (an intset). Scripts rely on that when they read a reply by position.
//
// Here the rows stay sorted by text, so lookups do not depend on the order. An ordered value also has a permutation,
// Value.positions, which gives each row's position in a reply. Its stored type has orderedFlag set, and its encoding
// is the length-prefixed permutation, followed by the rows.
//
// A value becomes ordered at the first insertion that its rows alone cannot describe, and is then written whole. From
// there on, the permutation follows from the row changes, so each replica updates its own.

// OrderLevel is the format level that introduced ordered values.
const OrderLevel = policy.DefaultsLevel

const orderedFlag Type = 0x80

const (
	positionBytes = 2 // a position is a little-endian uint16

	// Redis's default limits for a listpack or an intset. Beyond them its order is arbitrary, so a larger value does
	// not become ordered.
	maxListpackRows  = 512
	maxListpackBytes = maxListpackRows * 2 * (1 + 64)

	// A value with more rows drops its permutation. The margin (hysteresis) keeps a value whose size hovers around
	// maxListpackRows from being written whole again and again.
	maxOrderedRows = maxListpackRows + 128
)

// EachInOrder calls f for all rows, in the order in which Redis lists them.
func (v *Value) EachInOrder(f func(*Row)) {
	n := v.Len()
	mayBeIntset := v.Type == Set && n <= maxListpackRows
	if !v.ordered && !mayBeIntset {
		v.Each(0, n, false, f)
		return
	}
	rows := slices.Grow(v.orderBuf[:0], n)[:n]
	rank := 0
	v.Each(0, n, false, func(row *Row) {
		rows[v.positionOf(rank)] = *row
		rank++
	})
	if !v.ordered && !slices.ContainsFunc(rows, isNotInteger) {
		slices.SortFunc(rows, compareIntegers)
	}
	for i := range rows {
		f(&rows[i])
	}
	clear(rows) // do not keep the pages alive
	v.orderBuf = rows
}

func isNotInteger(row Row) bool {
	_, ok := ParseInt(row.Text)
	return !ok
}

// compareIntegers compares two members that ParseInt accepts, by value.
func compareIntegers(a, b Row) int {
	magnitude := cmp.Or(cmp.Compare(len(a.Text), len(b.Text)), bytes.Compare(a.Text, b.Text))
	switch aNegative, bNegative := a.Text[0] == '-', b.Text[0] == '-'; {
	case aNegative && bNegative:
		return -magnitude
	case aNegative:
		return -1
	case bNegative:
		return 1
	}
	return magnitude
}

// positionOf returns the position of the row at rank according to the permutation, or rank if there is none.
func (v *Value) positionOf(rank int) int {
	if !v.ordered {
		return rank
	}
	return int(binary.LittleEndian.Uint16(v.positions[rank*positionBytes:]))
}

// needsOrder reports whether a hash or set must become ordered before a new row is inserted at rank.
func (v *Value) needsOrder(row *Row, rank int) bool {
	if v.ordered || !v.KeepOrder || v.Len() >= maxListpackRows || v.Size() > maxListpackBytes {
		return false
	}
	if v.Type == Set {
		return isNotInteger(*row)
	}
	return rank < v.Len()
}

// startOrder makes v ordered, without changing the order of its present rows.
func (v *Value) startOrder() {
	size := v.Len() * positionBytes
	v.positionBuf = slices.Grow(v.positionBuf[:0], size)
	v.positions = v.positionBuf[:size]
	position := uint16(0)
	v.EachInOrder(func(row *Row) {
		s, _ := v.find(row)
		binary.LittleEndian.PutUint16(v.positions[s.rank*positionBytes:], position)
		position++
	})
	v.ordered = true
	v.becameOrdered = true
}

// updatePositions adjusts the permutation of an ordered value to a change that is about to add or remove rows. A
// replaced row keeps its position, and a new row goes last.
func (v *Value) updatePositions(c *change) {
	if v.Len()-c.remove+c.n > maxOrderedRows {
		v.ordered = false
		v.positions, v.positionBuf = nil, nil
		return
	}
	v.copyPositions(v.positions) // they may alias the bytes passed to Open
	for range c.remove - c.n {
		v.removePosition(c.rank + c.n)
	}
	for i := c.remove; i < c.n; i++ {
		var last [positionBytes]byte
		binary.LittleEndian.PutUint16(last[:], uint16(len(v.positions)/positionBytes))
		v.positions = slices.Insert(v.positions, (c.rank+i)*positionBytes, last[:]...)
	}
	v.positionBuf = v.positions
}

// copyPositions sets the permutation to a copy of positions.
func (v *Value) copyPositions(positions []byte) {
	v.positionBuf = append(v.positionBuf[:0], positions...)
	v.positions = v.positionBuf
}

// removePosition removes the position of the row at rank, and closes the gap.
func (v *Value) removePosition(rank int) {
	removed := uint16(v.positionOf(rank))
	v.positions = slices.Delete(v.positions, rank*positionBytes, (rank+1)*positionBytes)
	for b := v.positions; len(b) >= positionBytes; b = b[positionBytes:] {
		if position := binary.LittleEndian.Uint16(b); position > removed {
			binary.LittleEndian.PutUint16(b, position-1)
		}
	}
}

// storedType returns the type that Open needs to read the output of Append.
func (v *Value) storedType() Type {
	if v.ordered {
		return v.Type | orderedFlag
	}
	return v.Type
}

// openOrder sets v's type and permutation from a stored type and an encoded value, and returns the rest of the
// encoding. The permutation aliases b.
func (v *Value) openOrder(stored Type, b []byte) (rest []byte) {
	v.Type = stored &^ orderedFlag
	v.ordered = stored&orderedFlag != 0
	v.becameOrdered = false
	if v.ordered {
		v.positions, b = decodeText(b)
	}
	return b
}

// copyOrderFrom gives v the order of another value. A permutation is small, so it is copied, unlike pages.
func (v *Value) copyOrderFrom(from *Value) {
	v.ordered = from.ordered
	v.becameOrdered = false
	if v.ordered {
		v.copyPositions(from.positions)
	}
}

// orderSize returns how many bytes the permutation takes in the encoding.
func (v *Value) orderSize() int {
	switch {
	case !v.ordered:
		return 0
	case len(v.positions) < 0x80:
		return 1 + len(v.positions)
	}
	return 2 + len(v.positions)
}

// checkOrdered is Check for an ordered value of type t.
func checkOrdered(t Type, b []byte) error {
	if t != Hash && t != Set {
		return fmt.Errorf("%w: a value of type %d cannot have an insertion order", ErrDamaged, t)
	}
	size, rest, ok := uvarint(b)
	if !ok || size > uint64(len(rest)) {
		return errTruncated
	}
	positions, rows := rest[:size], rest[size:]
	if err := Check(t, rows); err != nil {
		return err
	}
	n := layouts[t].countRows(rows)
	shortestLength := len(b)-len(rest) == 1 || b[len(b)-len(rest)-1] != 0
	if n > maxOrderedRows || len(positions) != n*positionBytes || !shortestLength {
		return fmt.Errorf("%w: an insertion order of %d bytes does not fit a value of %d rows", ErrDamaged, size, n)
	}
	var taken [maxOrderedRows]bool
	for ; len(positions) > 0; positions = positions[positionBytes:] {
		position := int(binary.LittleEndian.Uint16(positions))
		if position >= n || taken[position] {
			return fmt.Errorf("%w: position %d of an insertion order is repeated or out of range", ErrDamaged, position)
		}
		taken[position] = true
	}
	return nil
}

// Level returns the format level needed to read o.
func (o *Object) Level() int { return formatLevel(o.typ) }

// LevelOf is like Level, for an Object already encoded by Append.
func (*Object) LevelOf(encoded []byte) int {
	_, b, _ := uvarint(encoded) // skip the expiry time
	return formatLevel(Type(b[0]))
}

func formatLevel(stored Type) int {
	if stored&orderedFlag != 0 {
		return OrderLevel
	}
	return limit.KindData.Level()
}
