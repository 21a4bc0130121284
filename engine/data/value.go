// Package data implements the Redis data types: strings, lists, sets, hashes and sorted sets. It knows nothing of
// keys or the protocol, and reads no clock.
//
// Applications should not import it: use package engine.
//
// A table stores each value as an Object. A small value is one slice of bytes, and a large collection is a tree of
// pages: see btree.go. A Value can record its changes. Replicas apply these changes to their own copy, so they need
// not run the command.
package data

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
)

// Type is the type of a value. The numbers are stored, so they must never change.
type Type uint8

const (
	String    Type = 1
	List      Type = 2
	Set       Type = 3
	SortedSet Type = 4
	Hash      Type = 5
)

// String returns the type's name, as the TYPE command reports it.
func (t Type) String() string {
	return [...]string{"none", "string", "list", "set", "zset", "hash"}[t]
}

var layouts = [...]rowLayout{
	List:      {},
	Set:       {order: byText},
	SortedSet: {score: true, order: byScore},
	Hash:      {value: true, order: byText},
}

// ErrDamaged indicates a corrupt encoding of a value or change.
var ErrDamaged = errors.New("corrupt value")

// Value is a Redis value of any type. Call Open before using it.
type Value struct {
	Type        Type
	text        []byte // the contents, if Type is String
	rows        rowTree
	index       rowTree // the rows ordered by member; only for a large sorted set
	rowBuf      []byte
	callbackRow Row // passed to callbacks; a local variable would escape to the heap

	textDigest uint64 // digest of text; maintained only for an Object's long string

	paged    bool // the value was opened from an Object with pages
	borrowed bool // the pages or the long string are still shared and unmodified
	pending  pendingChanges

	// The insertion order of a hash or set: see insertion_order.go.
	positions     []byte // each row's position in a reply, by rank; valid only if ordered is set
	positionBuf   []byte
	orderBuf      []Row
	ordered       bool
	becameOrdered bool // since Open, which Changes does not record
	KeepOrder     bool // the value may become ordered; never while recorded changes are replayed

	Record  bool   // append each change to Changes
	Changes []byte // the recorded changes, in the form that Apply takes
}

// Open initializes v from b, which was encoded by Append. An empty b gives an empty value. v may alias b until v is
// first modified.
func (v *Value) Open(t Type, b []byte) {
	b = v.openOrder(t, b)
	v.Changes, v.callbackRow = v.Changes[:0], Row{}
	v.pending.reset()
	if v.paged || v.index.node != nil {
		v.rows.subtree, v.rows.size, v.index, v.paged, v.borrowed = subtree{}, 0, rowTree{}, false, false
	}
	if t == String {
		v.text = b
		return
	}
	v.text = nil
	v.rows.initFromBytes(layouts[v.Type], b)
	v.buildIndex()
}

// Size returns how many bytes Append writes.
func (v *Value) Size() int {
	if v.Type == String {
		return len(v.text)
	}
	return v.orderSize() + v.rows.size + v.pending.size
}

// Copy returns a copy of v that does not alias the bytes passed to Open. Large values are cheap to copy, because
// their pages are shared copy-on-write.
func (v *Value) Copy() *Value {
	v.applyPending()
	if v.Type == String {
		return &Value{Type: String, text: slices.Clone(v.text)}
	}
	c := &Value{Type: v.Type, rows: v.rows.cloneShared(), index: v.index.cloneShared()}
	c.copyOrderFrom(v)
	return c
}

// Len returns the number of rows, or of bytes in a string. When a value has no rows left, the caller must delete the
// key.
func (v *Value) Len() int {
	if v.Type == String {
		return len(v.text)
	}
	return v.rows.n + v.pending.n
}

// Text returns the contents of a string value. The slice is valid until v changes.
func (v *Value) Text() []byte { return v.text }

// SetText replaces the contents of a string value with s, without copying s.
func (v *Value) SetText(s []byte) { v.text = s }

// Each calls f for up to count rows, starting at rank. If back is set, it iterates in descending order.
func (v *Value) Each(rank, count int, back bool, f func(*Row)) {
	v.applyPendingIfNeeded()
	switch {
	case v.Type == String || rank < 0 || rank >= v.Len() || count <= 0:
	case back:
		v.forEachRowBackward(rank, count, f)
	default:
		v.forEachRow(rank, count, f)
	}
}

// At returns the row at a rank.
func (v *Value) At(rank int) (row Row) {
	v.applyPendingIfNeeded()
	b, _ := v.readRows(rank, 1)
	v.rows.layout.decodeRow(b, &row)
	return row
}

// Pick calls f with the row at each of the given ranks, which must be ascending.
func (v *Value) Pick(ranks []int, f func(*Row)) {
	v.applyPendingIfNeeded()
	for _, rank := range ranks {
		v.forEachRow(rank, 1, f)
	}
}

// Get looks up the row whose member or field name equals text. It must not be called on a list.
func (v *Value) Get(text []byte) (row Row, ok bool) {
	v.applyPendingIfNeeded()
	if v.Type == SortedSet {
		return v.findMember(text)
	}
	s, found := v.find(&Row{Text: text})
	if found {
		v.rows.layout.decodeRow(s.page[s.at:], &row)
	}
	return row, found
}

// Rank returns the zero-based position of the row whose member or field name equals text. It must not be called on
// a list.
func (v *Value) Rank(text []byte) (rank int, ok bool) {
	row, ok := v.Get(text)
	if !ok {
		return 0, false
	}
	s, _ := v.find(&row)
	return s.rank, true
}

// Below counts the rows of a sorted set with a score less than the given one. If equal is true, rows with exactly
// that score count too.
func (v *Value) Below(score float64, equal bool) int {
	v.applyPendingIfNeeded()
	if !equal && math.IsInf(score, -1) {
		return 0
	}
	if equal {
		if math.IsInf(score, 1) {
			return v.Len()
		}
		score = math.Nextafter(score, math.Inf(1))
	}
	s, _ := v.find(&Row{Score: score})
	return s.rank
}

// BelowText is like Below, but compares members lexicographically. All scores of the sorted set must be equal.
func (v *Value) BelowText(text []byte, equal bool) int {
	v.applyPendingIfNeeded()
	if v.Len() == 0 {
		return 0
	}
	if equal {
		text = append(slices.Clip(text), 0) // the smallest string greater than text
	}
	s, _ := v.find(&Row{Score: v.At(0).Score, Text: text})
	return s.rank
}

// Put adds a row to a set, hash or sorted set, or changes the row that has the same text.
func (v *Value) Put(row *Row) (added bool) {
	v.applyPendingIfNeeded()
	if v.Type == SortedSet {
		return v.putMember(row)
	}
	s, found := v.find(row)
	if found && v.Type == Set {
		return false
	}
	n := 0
	if found {
		n = 1
	} else if v.needsOrder(row, s.rank) {
		v.startOrder()
	}
	v.replaceRows(s, n, row)
	return !found
}

func (v *Value) putMember(row *Row) (added bool) {
	was, found := v.findMember(row.Text)
	if found && was.Score == row.Score {
		return false
	}
	if found {
		s, _ := v.find(&was)
		v.spliceRows(s, change{remove: 1, times: 1})
	}
	s, _ := v.find(row)
	v.replaceRows(s, 0, row)
	return !found
}

// Insert inserts an element into a list at position rank. A rank of Len appends.
func (v *Value) Insert(rank int, text []byte) {
	v.applyPendingIfNeeded()
	v.replaceRows(v.seek(rank), 0, &Row{Text: text})
}

// Push adds elements one by one to the front or the end of a list.
func (v *Value) Push(left bool, texts ...[]byte) {
	if len(texts) == 0 {
		return // record no empty change: decodeChange would mistake it for a run-length encoded one
	}
	v.applyPendingIfNeeded()
	var s position
	if !left {
		s = v.seek(v.Len())
	}
	v.rowBuf = v.rowBuf[:0]
	if len(texts) > 1 && canEncodeAsRun(texts) {
		v.rowBuf = appendText(v.rowBuf, texts[0])
		v.spliceRows(s, change{b: v.rowBuf, n: 1, times: len(texts)})
		return
	}
	for i, text := range texts {
		if left {
			text = texts[len(texts)-1-i]
		}
		v.rowBuf = appendText(v.rowBuf, text)
	}
	v.spliceRows(s, change{b: v.rowBuf, n: len(texts), times: 1})
}

// canEncodeAsRun reports whether all texts are equal and together fit into maxRunBytes. Equal texts are common,
// because rate limiters push the same timestamp once for each unit.
func canEncodeAsRun(texts [][]byte) bool {
	for _, text := range texts[1:] {
		if !bytes.Equal(text, texts[0]) {
			return false
		}
	}
	return len(texts)*(len(texts[0])+binary.MaxVarintLen64) <= maxRunBytes
}

// Replace changes an element of a list.
func (v *Value) Replace(rank int, text []byte) {
	v.applyPendingIfNeeded()
	v.replaceRows(v.seek(rank), 1, &Row{Text: text})
}

// Remove removes n rows, beginning at a rank.
func (v *Value) Remove(rank, n int) {
	v.applyPendingIfNeeded()
	if n > 0 {
		v.spliceRows(v.seek(rank), change{remove: n, times: 1})
	}
}

// RemoveAll removes the rows at the given ranks, which must be ascending. To remove more than an eighth of the rows
// it rewrites the remaining ones, which is faster, but would lose an insertion order.
func (v *Value) RemoveAll(ranks []int) {
	v.applyPendingIfNeeded()
	if v.ordered || len(ranks) <= v.Len()/8 {
		for _, rank := range slices.Backward(ranks) {
			v.Remove(rank, 1)
		}
		return
	}
	var rest []byte
	left, rank := v.Len()-len(ranks), 0
	v.Each(0, v.Len(), false, func(row *Row) {
		if len(ranks) > 0 && ranks[0] == rank {
			ranks = ranks[1:]
		} else {
			rest = v.rows.layout.appendRow(rest, row)
		}
		rank++
	})
	v.spliceRows(position{}, change{remove: v.Len(), b: rest, n: left, times: 1})
}

// replaceRows removes the given number of rows at s, possibly none, and inserts row there.
func (v *Value) replaceRows(s position, remove int, row *Row) {
	v.rowBuf = v.rows.layout.appendRow(v.rowBuf[:0], row)
	v.spliceRows(s, change{remove: remove, b: v.rowBuf, n: 1, times: 1})
}
