// Package data implements the Redis data types: strings, lists, sets, hashes and sorted sets. It knows nothing of
// keys, time or the protocol.
//
// Applications should not import it: use package engine.
//
// A small value is one slice of bytes, which a table stores in its record. A large one is stored in pages: see
// tree.go. A Value can record its changes. Replicas apply them to an equal value, so they need not run the command.
package data

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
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

// String returns the reply of the command TYPE.
func (t Type) String() string {
	return [...]string{"none", "string", "list", "set", "zset", "hash"}[t]
}

var shapes = [...]shape{
	List:      {},
	Set:       {order: byText},
	SortedSet: {score: true, order: byScore},
	Hash:      {value: true, order: byText},
}

// ErrDamaged says that bytes are not a valid value or change.
var ErrDamaged = errors.New("a damaged value")

// Value is one value. Call Open before you use it.
type Value struct {
	Type  Type
	text  []byte // of a string
	rows  rows
	index rows // by member; only for a sorted set with several pages
	row   []byte

	textDigest uint64 // of the long string of an Object

	paged    bool // it was opened from an Object with pages
	borrowed bool // it still has the Object's rows, unchanged; or it shares a long string
	later    later

	Record  bool   // append each change to Changes
	Runs    bool   // write equal elements once: see RunsLevel
	Changes []byte // see Apply
}

// later describes changes of a value with pages that were recorded, but not made yet. They are made when somebody
// reads the rows again. Most commands do not, so they copy no page.
type later struct {
	waits   bool
	changes int // where they begin in Changes
	n, size int // how many rows and bytes they will add
}

// applyDeferredChanges makes the changes that wait in later.
func (v *Value) applyDeferredChanges() {
	if !v.later.waits {
		return
	}
	changes := v.Changes[v.later.changes:]
	v.later = later{}
	for len(changes) > 0 {
		c, rest, _ := splitChange(changes)
		v.change(v.rows.seek(c.rank), c.remove, v.rows.shape.count(c.b), c.b, c.times)
		changes = rest
	}
}

// Open makes v the value that Append has written as b, or an empty one if b is empty. v uses b until it is changed.
func (v *Value) Open(t Type, b []byte) {
	v.Type, v.Changes, v.later = t, v.Changes[:0], later{}
	if v.paged || v.index.node != nil {
		v.rows.tree, v.rows.size, v.index, v.paged, v.borrowed = tree{}, 0, rows{}, false, false
	}
	if t == String {
		v.text = b
		return
	}
	v.text = nil
	v.rows.open(shapes[t], b)
	if v.rows.branched() {
		v.reindex()
	}
}

// Check reports whether b is a valid value of type t. Errors wrap ErrDamaged.
func Check(t Type, b []byte) error {
	if t == String {
		return nil
	}
	if t < String || t > Hash {
		return fmt.Errorf("%w: type %d", ErrDamaged, t)
	}
	n, err := shapes[t].check(b)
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
	v.applyDeferredChanges()
	if v.Type == String {
		return append(dst, v.text...)
	}
	v.rows.pages(func(b []byte) { dst = append(dst, b...) })
	return dst
}

// Size returns how many bytes Append writes.
func (v *Value) Size() int {
	if v.Type == String {
		return len(v.text)
	}
	return v.rows.size + v.later.size
}

// Copy returns a copy, which stays valid when v's bytes do not. Large values are cheap to copy, because both share the
// pages until one of them changes.
func (v *Value) Copy() *Value {
	v.applyDeferredChanges()
	if v.Type == String {
		return &Value{Type: String, text: slices.Clone(v.text)}
	}
	return &Value{Type: v.Type, rows: v.rows.share(), index: v.index.share()}
}

// Len returns the number of rows, or of bytes in a string. When a value has no rows left, the caller must delete the
// key.
func (v *Value) Len() int {
	if v.Type == String {
		return len(v.text)
	}
	return v.rows.n + v.later.n
}

// Text returns the bytes of a string. They are valid until it changes.
func (v *Value) Text() []byte { return v.text }

// SetText changes a string.
func (v *Value) SetText(s []byte) { v.text = s }

// Each calls f with count rows, beginning at a rank. With back, it goes towards the front.
func (v *Value) Each(rank, count int, back bool, f func(*Row)) {
	v.applyDeferredChanges()
	switch {
	case v.Type == String || rank < 0 || rank >= v.rows.n || count <= 0:
	case back:
		v.rows.eachBack(rank, count, f)
	default:
		v.rows.each(rank, count, f)
	}
}

// At returns the row at a rank.
func (v *Value) At(rank int) (row Row) {
	v.applyDeferredChanges()
	s := v.rows.seek(rank)
	v.rows.shape.next(s.page[s.at:], &row)
	return row
}

// Pick calls f with the rows at some ranks, which must ascend.
func (v *Value) Pick(ranks []int, f func(*Row)) {
	v.applyDeferredChanges()
	for _, rank := range ranks {
		v.rows.each(rank, 1, f)
	}
}

// Get finds a member or a field. It is not for lists.
func (v *Value) Get(text []byte) (row Row, ok bool) {
	v.applyDeferredChanges()
	row.Text = text
	if r := v.byText(); r != nil {
		s, found := r.find(&row)
		if !found {
			return Row{}, false
		}
		r.shape.next(s.page[s.at:], &row)
		return row, true
	}
	if _, ok = v.scan(text, &row); !ok {
		return Row{}, false
	}
	return row, true
}

// byText returns the rows in the order of their texts, or nil if they are not stored like that.
func (v *Value) byText() *rows {
	if v.Type != SortedSet {
		return &v.rows
	}
	if v.rows.branched() {
		return &v.index
	}
	return nil
}

// scan searches a sorted set that has only one page.
func (v *Value) scan(text []byte, row *Row) (rank int, ok bool) {
	if v.rows.n == 0 {
		return 0, false
	}
	for rest := v.rows.b; len(rest) > 0; rank++ {
		rest = v.rows.shape.next(rest, row)
		if string(row.Text) == string(text) {
			return rank, true
		}
	}
	return 0, false
}

// Rank returns how many rows are before the one with this text. It is not for lists.
func (v *Value) Rank(text []byte) (rank int, ok bool) {
	row, ok := v.Get(text)
	if !ok {
		return 0, false
	}
	s, _ := v.rows.find(&row)
	return s.rank, true
}

// Below returns how many rows of a sorted set have a lower score. With equal, an equal score counts too.
func (v *Value) Below(score float64, equal bool) int {
	v.applyDeferredChanges()
	if equal {
		if math.IsInf(score, 1) {
			return v.rows.n
		}
		score = math.Nextafter(score, math.Inf(1))
	}
	s, _ := v.rows.find(&Row{Score: score})
	return s.rank
}

// BelowText is Below for texts. All scores of the sorted set must be equal.
func (v *Value) BelowText(text []byte, equal bool) int {
	v.applyDeferredChanges()
	if v.rows.n == 0 {
		return 0
	}
	if equal {
		text = append(slices.Clip(text), 0) // the next possible text
	}
	s, _ := v.rows.find(&Row{Score: v.At(0).Score, Text: text})
	return s.rank
}

// Put adds a row to a set, hash or sorted set, or changes the row that has the same text.
func (v *Value) Put(row *Row) (added bool) {
	v.applyDeferredChanges()
	var was Row
	if v.Type == SortedSet {
		was, added = v.Get(row.Text)
		if added {
			if was.Score == row.Score {
				return false
			}
			s, _ := v.rows.find(&was)
			to, _ := v.rows.find(row)
			v.splice(s, 1, 0, nil)
			if v.later.waits {
				if to.rank > s.rank {
					to.rank--
				}
				v.row = v.rows.shape.append(v.row[:0], row)
				v.note(to.rank, 0, v.row, 1)
				v.later.n, v.later.size = v.later.n+1, v.later.size+len(v.row)
				return false
			}
		}
		s, _ := v.rows.find(row)
		v.insert(s, 0, row)
		return !added
	}
	s, found := v.rows.find(row)
	if found && v.Type == Set {
		return false
	}
	n := 0
	if found {
		n = 1
	}
	v.insert(s, n, row)
	return !found
}

// Insert adds an element to a list before the one at a rank. Len is the rank of the end.
func (v *Value) Insert(rank int, text []byte) {
	v.applyDeferredChanges()
	v.insert(v.rows.seek(rank), 0, &Row{Text: text})
}

// Push adds elements one by one to the front or the end of a list.
func (v *Value) Push(left bool, texts ...[]byte) {
	if len(texts) == 0 {
		return // splitChange would read an empty change as a run
	}
	v.applyDeferredChanges()
	var s spot
	if !left {
		s = v.rows.seek(v.rows.n)
	}
	v.row = v.row[:0]
	if v.Runs && len(texts) > 1 && isRun(texts) {
		v.row = appendText(v.row, texts[0])
		v.spliceTimes(s, 0, 1, v.row, len(texts))
		return
	}
	for i, text := range texts {
		if left {
			text = texts[len(texts)-1-i]
		}
		v.row = appendText(v.row, text)
	}
	v.splice(s, 0, len(texts), v.row)
}

// isRun reports whether all texts are equal. That is common, because limiters push the same time once for each unit.
func isRun(texts [][]byte) bool {
	for _, text := range texts[1:] {
		if !bytes.Equal(text, texts[0]) {
			return false
		}
	}
	return len(texts)*(len(texts[0])+binary.MaxVarintLen64) <= maxRun
}

// Replace changes an element of a list.
func (v *Value) Replace(rank int, text []byte) {
	v.applyDeferredChanges()
	v.insert(v.rows.seek(rank), 1, &Row{Text: text})
}

// Remove removes n rows, beginning at a rank.
func (v *Value) Remove(rank, n int) {
	v.applyDeferredChanges()
	if n > 0 {
		v.splice(v.rows.seek(rank), n, 0, nil)
	}
}

// RemoveAll removes the rows at some ranks, which must ascend. If they are more than an eighth, it writes the
// remaining rows again, which is faster.
func (v *Value) RemoveAll(ranks []int) {
	v.applyDeferredChanges()
	if len(ranks) <= v.rows.n/8 {
		for _, rank := range slices.Backward(ranks) {
			v.Remove(rank, 1)
		}
		return
	}
	var rest []byte
	left, rank := v.rows.n-len(ranks), 0
	v.Each(0, v.rows.n, false, func(row *Row) {
		if len(ranks) > 0 && ranks[0] == rank {
			ranks = ranks[1:]
		} else {
			rest = v.rows.shape.append(rest, row)
		}
		rank++
	})
	v.splice(spot{}, v.rows.n, left, rest)
}

// insert replaces some rows with one.
func (v *Value) insert(s spot, remove int, row *Row) {
	v.row = v.rows.shape.append(v.row[:0], row)
	v.splice(s, remove, 1, v.row)
}

// splice makes every change of rows: at a spot, it replaces some rows with n others, which are encoded as b.
func (v *Value) splice(s spot, remove, n int, b []byte) { v.spliceTimes(s, remove, n, b, 1) }

// spliceTimes is splice, but inserts the rows several times. Then it cannot remove any.
func (v *Value) spliceTimes(s spot, remove, n int, b []byte, times int) {
	begin := len(v.Changes)
	v.note(s.rank, remove, b, times)
	if v.borrowed && v.Record {
		v.later = later{true, begin, n*times - remove, len(b) * times}
		if remove > 0 {
			v.later.size -= v.rows.sizeAt(s, remove)
		}
		return
	}
	v.change(s, remove, n, b, times)
}

func (v *Value) change(s spot, remove, n int, b []byte, times int) {
	v.borrowed = false
	indexed := v.index.node != nil
	if remove > 0 {
		if indexed {
			v.rows.each(s.rank, remove, func(row *Row) {
				if s, found := v.index.find(row); found {
					v.index.remove(s, 1)
				}
			})
		}
		v.rows.remove(s, remove)
		if n > 0 {
			s = v.rows.seek(s.rank)
		}
	}
	if n > 0 {
		v.rows.insert(s, n, b, times)
		if indexed {
			v.addToIndex(b)
		}
	}
	if v.Type == SortedSet && indexed != v.rows.branched() {
		v.reindex()
	}
}

// reindex creates the index if the value needs one, and otherwise removes it.
func (v *Value) reindex() {
	v.index = rows{shape: shape{score: true, order: byText}}
	if v.Type == SortedSet && v.rows.branched() {
		v.rows.pages(v.addToIndex)
	}
}

func (v *Value) addToIndex(b []byte) {
	var row Row
	for len(b) > 0 {
		rest := v.rows.shape.next(b, &row)
		s, _ := v.index.find(&row)
		v.index.insert(s, 1, b[:len(b)-len(rest)], 1)
		b = rest
	}
}

// RunsLevel is the lowest engine.FormatLevel with runs in changes.
const RunsLevel = 3

// maxRun is the most bytes of a run. Longer ones are written as single elements.
const maxRun = 64 << 20

// note appends a change: the rank, how many rows to remove, the length of the new rows (all uvarints), and the new
// rows. If it would remove and add nothing, it is a run: the number of equal rows follows, then the length and the
// bytes of one.
func (v *Value) note(rank, remove int, b []byte, times int) {
	if !v.Record {
		return
	}
	v.Changes = binary.AppendUvarint(v.Changes, uint64(rank))
	v.Changes = binary.AppendUvarint(v.Changes, uint64(remove))
	if times > 1 {
		v.Changes = binary.AppendUvarint(append(v.Changes, 0), uint64(times))
	}
	v.Changes = appendText(v.Changes, b)
}

// Apply makes the changes that an equal value has recorded.
func (v *Value) Apply(changes []byte) {
	for len(changes) > 0 {
		c, rest, _ := splitChange(changes)
		v.spliceTimes(v.rows.seek(c.rank), c.remove, v.rows.shape.count(c.b), c.b, c.times)
		changes = rest
	}
}

// CanApply reports whether Apply can make the changes. Errors wrap ErrDamaged.
func (v *Value) CanApply(changes []byte) error {
	v.applyDeferredChanges()
	have := v.rows.n
	for len(changes) > 0 {
		c, rest, ok := splitChange(changes)
		if !ok {
			return errCut
		}
		n, err := v.rows.shape.check(c.b)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if c.times != 1 && (v.Type != List || n != 1 || c.times < 1 || c.times > maxRun/len(c.b)) {
			return fmt.Errorf("%w: an impossible run", ErrDamaged)
		}
		if c.rank > have || c.remove > have-c.rank {
			return fmt.Errorf("%w: a change of rows that are not there", ErrDamaged)
		}
		have += n*c.times - c.remove
		changes = rest
	}
	return nil
}

// change is a change as note has written it.
type change struct {
	rank, remove int
	b            []byte
	times        int
}

// splitChange splits off the first change.
func splitChange(changes []byte) (c change, rest []byte, ok bool) {
	var numbers [3]uint64
	for i := range numbers {
		numbers[i], changes, ok = uvarint(changes)
		if !ok {
			return c, nil, false
		}
	}
	c.rank, c.remove, c.times = int(numbers[0]), int(numbers[1]), 1
	size := numbers[2]
	if size == 0 && c.remove == 0 {
		var times uint64
		if times, changes, ok = uvarint(changes); !ok {
			return c, nil, false
		}
		c.times = int(times)
		if size, changes, ok = uvarint(changes); !ok {
			return c, nil, false
		}
	}
	if size > uint64(len(changes)) {
		return c, nil, false
	}
	c.b = changes[:size]
	return c, changes[size:], true
}
