package data

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
)

// Object is a Value as a table keeps it under a key, with its time to live. One of few rows
// is its bytes alone; one of many lies in pages. For long strings, see long_string.go.
type Object struct {
	until int64 // unix ns; Forever
	typ   Type  // 0: it is new

	isCopy   bool // CopyTo has made it
	diverged bool // it is a copy with pages or a text that the committed Object does not have

	small []byte
	large *Value // nil: it is small
}

func init() { limit.Register(limit.KindData, "data", func() limit.Object { return new(Object) }) }

// A change begins with one of these. Whole is followed by the end of the value's life
// (uvarint), its type (1 byte) and its bytes, life by the end only, and rows by what a Value
// has recorded. Text is followed by an offset (uvarint) and the bytes to write there.
const (
	changeWhole  = 1
	changeExpiry = 2
	changeRows   = 3
	changeText   = 4
)

// AppendWhole appends the change that makes an Object hold v.
func AppendWhole(dst []byte, v *Value, until int64) []byte {
	dst = binary.AppendUvarint(append(dst, changeWhole), uint64(until))
	return v.Append(append(dst, byte(v.Type)))
}

// AppendLife appends the change of how long an Object lives.
func AppendLife(dst []byte, until int64) []byte {
	return binary.AppendUvarint(append(dst, changeExpiry), uint64(until))
}

// AppendChange appends the change that makes an Object, which was opened as v, what v has
// become since.
func AppendChange(dst []byte, v *Value, until int64) []byte {
	if !v.paged || v.Size() <= pageBytes || len(v.Changes) >= v.Size() {
		return AppendWhole(dst, v, until)
	}
	return append(append(dst, changeRows), v.Changes...)
}

// IsWhole says whether a change is one that AppendWhole has made.
func IsWhole(change []byte) bool { return change[0] == changeWhole }

// Type is what it holds.
func (o *Object) Type() Type { return o.typ }

// Open makes v its value. What is done to v does not change the Object, which must not
// change as long as v is used.
func (o *Object) Open(v *Value) {
	if o.large == nil {
		v.Open(o.typ, o.small)
		return
	}
	if o.typ == String {
		v.Open(String, o.large.text)
		return
	}
	v.borrowFrom(o.large)
}

// The methods of limit.Object.

// Append writes the end of its life, its type, the length of its bytes, and these.
func (o *Object) Append(dst []byte) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(o.until)), byte(o.typ))
	if o.large == nil {
		return appendText(dst, o.small)
	}
	dst = slices.Grow(dst, o.large.Size()+binary.MaxVarintLen64)
	return o.large.Append(binary.AppendUvarint(dst, uint64(o.large.Size())))
}

// Decode reads what Append wrote.
func (o *Object) Decode(b []byte) (rest []byte, err error) {
	until, b, ok := uvarint(b)
	if !ok || len(b) == 0 {
		return nil, errTruncated
	}
	typ := Type(b[0])
	size, b, ok := uvarint(b[1:])
	if !ok || size > uint64(len(b)) {
		return nil, errTruncated
	}
	if err := Check(typ, b[:size]); err != nil {
		return nil, err
	}
	o.set(int64(until), typ, b[:size])
	return b[size:], nil
}

var errTruncated = fmt.Errorf("%w: it is cut short", ErrDamaged)

func uvarint(b []byte) (n uint64, rest []byte, ok bool) {
	if len(b) > 0 && b[0] < 0x80 { // most
		return uint64(b[0]), b[1:], true
	}
	n, w := binary.Uvarint(b)
	if w <= 0 || n > math.MaxInt64 {
		return 0, nil, false
	}
	return n, b[w:], true
}

// Valid has nothing to say that Decode has not said: there is no limit beside it.
func (o *Object) Valid(p limit.Params) error {
	if p != (limit.Params{}) {
		return fmt.Errorf("%w: a limit beside it", ErrDamaged)
	}
	return nil
}

// Until is when it runs out.
func (o *Object) Until(limit.Params) int64 { return o.until }

// objectBytes is the memory of an Object without its rows, and of a Value.
const (
	objectBytes = 64
	valueBytes  = 400
)

// Bytes is about its memory.
func (o *Object) Bytes() int {
	if o.large == nil {
		return objectBytes + cap(o.small)
	}
	if o.typ == String {
		return pagedMemoryUsage(String, cap(o.large.text))
	}
	return pagedMemoryUsage(o.typ, o.large.Size())
}

// pagedMemoryUsage is about the memory of an Object whose n bytes of rows lie in pages: these are not
// full, and the index of a sorted set has all rows again. It is counted even for a set that has
// none, so that the result depends on the content alone.
func pagedMemoryUsage(t Type, n int) int {
	switch t {
	case String:
		return objectBytes + valueBytes + n
	case SortedSet:
		n *= 2
	}
	return objectBytes + valueBytes + n + n/4
}

// GrowBy is how much that grows at most. It is 0 for a change that only removes: otherwise
// nothing could be removed when the memory is full.
func (o *Object) GrowBy(c *limit.Change) int {
	if len(c.Data) == 0 {
		return 0
	}
	after := 0
	switch b := c.Data[1:]; c.Data[0] {
	case changeWhole:
		_, b, _ := uvarint(b)
		if t, n := Type(b[0]), len(b)-1; n <= pageBytes {
			after = objectBytes + n
		} else {
			after = pagedMemoryUsage(t, n)
		}
	case changeRows:
		n := o.large.Size()
		for len(b) > 0 {
			change, rest, _ := decodeChange(b)
			n += len(change.b) * change.times
			b = rest
		}
		after = pagedMemoryUsage(o.typ, n)
	case changeText:
		offset, part, _ := uvarint(b)
		after = pagedMemoryUsage(String, o.large.textCapacityFor(int(offset)+len(part)))
	}
	return max(0, after-o.Bytes())
}

// Change makes a change. Nothing of it runs out by itself.
func (o *Object) Change(c *limit.Change) (ended int) {
	if len(c.Data) == 0 {
		return 0
	}
	switch b := c.Data[1:]; c.Data[0] {
	case changeWhole:
		until, b, _ := uvarint(b)
		o.set(int64(until), Type(b[0]), b[1:])
	case changeExpiry:
		until, _, _ := uvarint(b)
		o.until = int64(until)
	case changeRows:
		o.large.applyRowChanges(b)
	case changeText:
		offset, part, _ := uvarint(b)
		o.large.writeText(int(offset), part)
	}
	if o.isCopy && o.large != nil && !o.large.borrowed {
		o.diverged = true
	}
	return 0
}

// applyRowChanges is Apply for the value of an Object. That of a copy records small changes, so that they stay pending.
func (v *Value) applyRowChanges(changes []byte) {
	v.Record = v.borrowed && len(changes) <= maxPendingBytes
	v.Apply(changes)
	v.applyPendingIfNeeded() // or each command that opens it would make them again
}

func (o *Object) set(until int64, typ Type, b []byte) {
	o.until, o.typ = until, typ
	if len(b) <= pageBytes {
		o.large = nil
		if cap(o.small) < len(b) || cap(o.small) > 2*len(b)+16 {
			o.small = make([]byte, len(b))
		}
		o.small = append(o.small[:0], b...)
		return
	}
	o.small = nil
	if typ == String {
		o.large = &Value{Type: String}
		o.large.writeText(0, b)
		return
	}
	o.large = &Value{Type: typ}
	o.large.rows.copyFromBytes(layouts[typ], b)
	o.large.buildIndex()
}

// CanChange checks a change that comes from outside.
func (o *Object) CanChange(c *limit.Change) error {
	if len(c.Data) == 0 {
		return nil
	}
	switch b := c.Data[1:]; c.Data[0] {
	case changeWhole:
		_, b, ok := uvarint(b)
		if !ok || len(b) == 0 {
			return errTruncated
		}
		return Check(Type(b[0]), b[1:])
	case changeExpiry:
		if _, rest, ok := uvarint(b); !ok || len(rest) > 0 || o.typ == 0 {
			return errTruncated
		}
		return nil
	case changeRows:
		if o.large == nil || o.typ == String {
			return fmt.Errorf("%w: a change of rows where there are none", ErrDamaged)
		}
		return o.large.CanApply(b)
	case changeText:
		if offset, part, ok := uvarint(b); !ok || !o.canWrite(offset, part) {
			return fmt.Errorf("%w: a write outside of a long string", ErrDamaged)
		}
		return nil
	}
	return fmt.Errorf("%w: an unknown change", ErrDamaged)
}

// spareValues are those of copies that are no longer used. A field for one would make every Object larger.
var spareValues = sync.Pool{New: func() any { return new(Value) }}

// CopyTo makes dst a copy.
func (o *Object) CopyTo(dst limit.Object) {
	d := dst.(*Object)
	if v := d.large; v != nil {
		v.pending.reset()
		*v = Value{Changes: v.Changes[:0], pending: v.pending}
		spareValues.Put(v)
	}
	d.until, d.typ, d.small, d.large = o.until, o.typ, append(d.small[:0], o.small...), nil
	d.isCopy, d.diverged = true, o.diverged
	if o.large != nil {
		d.large = spareValues.Get().(*Value)
		d.large.Record = true
		d.large.borrowFrom(o.large)
	}
}

// CopyBytes is about the memory that a copy keeps in use, besides that of the committed Object.
func (o *Object) CopyBytes() int {
	if o.large == nil || o.diverged {
		return o.Bytes()
	}
	return objectBytes + valueBytes
}

// Share is for limit.Value's. Both share the pages until this one changes them.
func (o *Object) Share() (limit.Object, bool) {
	if o.large == nil {
		return nil, false
	}
	if o.typ == String {
		c := new(Object)
		o.CopyTo(c)
		o.large.borrowed = true
		return c, true
	}
	return &Object{until: o.until, typ: o.typ, large: o.large.Copy()}, true
}

// borrowFrom makes v equal to a value of many rows that does not change meanwhile: the pages are
// shared until v changes them.
func (v *Value) borrowFrom(from *Value) {
	v.Type, v.text, v.textDigest = from.Type, from.text, from.textDigest
	v.Changes, v.borrowed, v.paged = v.Changes[:0], true, true
	v.pending.copyFrom(&from.pending)
	v.rows.borrowFrom(&from.rows)
	v.index.borrowFrom(&from.index)
}
