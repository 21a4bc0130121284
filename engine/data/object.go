package data

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
)

// Object is the form in which a table stores a Value, together with its expiry time. A small value is a single byte
// slice, and a large one is a tree of pages. For long strings, see long_string.go.
type Object struct {
	until int64 // expiry time in unix ns, or Forever
	typ   Type  // the stored type, which may have orderedFlag; 0 until a value is set

	isCopy   bool // the Object was filled by CopyTo
	diverged bool // for a copy: its large value is no longer shared with the original Object

	small []byte
	large *Value // nil if the value is stored in small
}

func init() { limit.Register(limit.KindData, "data", func() limit.Object { return new(Object) }) }

// An encoded change begins with one of these tags, which determines the payload:
//
//	changeWhole   expiry time (uvarint), type (1 byte), encoded value
//	changeExpiry  expiry time (uvarint)
//	changeRows    the contents of Value.Changes
//	changeText    offset (uvarint), bytes to write at that offset
const (
	changeWhole  = 1
	changeExpiry = 2
	changeRows   = 3
	changeText   = 4
)

// AppendWhole appends an encoded change that replaces an Object's whole value with v.
func AppendWhole(dst []byte, v *Value, until int64) []byte {
	dst = binary.AppendUvarint(append(dst, changeWhole), uint64(until))
	return v.Append(append(dst, byte(v.storedType())))
}

// AppendLife appends an encoded change that sets an Object's expiry time.
func AppendLife(dst []byte, until int64) []byte {
	return binary.AppendUvarint(append(dst, changeExpiry), uint64(until))
}

// AppendChange appends an encoded change that writes v's modifications back to the Object that v was opened from.
// It holds either the recorded row changes or the whole value.
func AppendChange(dst []byte, v *Value, until int64) []byte {
	if !v.paged || v.becameOrdered || v.Size() <= pageBytes || len(v.Changes) >= v.Size() {
		return AppendWhole(dst, v, until)
	}
	return append(append(dst, changeRows), v.Changes...)
}

// IsWhole reports whether change was encoded by AppendWhole.
func IsWhole(change []byte) bool { return change[0] == changeWhole }

// Type returns the type of the stored value.
func (o *Object) Type() Type { return o.typ &^ orderedFlag }

// Open initializes v as a copy-on-write view of o's value. Modifying v does not affect o, and o must not change
// while v is in use.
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

// Append appends the encoding of o: the expiry time, the type, and the length-prefixed value.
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

var errTruncated = fmt.Errorf("%w: the encoding is truncated", ErrDamaged)

func uvarint(b []byte) (n uint64, rest []byte, ok bool) {
	if len(b) > 0 && b[0] < 0x80 { // fast path for one-byte numbers
		return uint64(b[0]), b[1:], true
	}
	n, w := binary.Uvarint(b)
	if w <= 0 || n > math.MaxInt64 {
		return 0, nil, false
	}
	return n, b[w:], true
}

// Valid checks that p is zero, because a Redis value has no rate limit. Decode has validated everything else.
func (o *Object) Valid(p limit.Params) error {
	if p != (limit.Params{}) {
		return fmt.Errorf("%w: a Redis value must not have rate limit parameters", ErrDamaged)
	}
	return nil
}

// Until returns the expiry time in unix ns.
func (o *Object) Until(limit.Params) int64 { return o.until }

// The fixed memory overhead of an Object and of a Value, excluding their rows.
const (
	objectBytes = 64
	valueBytes  = 400
)

// Bytes estimates the memory that o uses.
func (o *Object) Bytes() int {
	if o.large == nil {
		return objectBytes + cap(o.small)
	}
	if o.typ == String {
		return pagedMemoryUsage(String, cap(o.large.text))
	}
	return pagedMemoryUsage(o.typ, o.large.Size())
}

// pagedMemoryUsage estimates the memory of a large Object with n bytes of content. It allows for partly filled
// pages, and for a sorted set's index, which duplicates the rows. The index is counted even if the set has none, so
// that the result depends only on the content.
func pagedMemoryUsage(t Type, n int) int {
	switch t {
	case String:
		return objectBytes + valueBytes + n
	case SortedSet:
		n *= 2
	}
	return objectBytes + valueBytes + n + n/4
}

// GrowBy returns an upper bound on how much c increases Bytes. It is 0 for a change that only removes data, so that
// removals still work when memory is full.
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
			if o.large.ordered && len(change.b) > 0 {
				n += positionBytes + 1 // the permutation's length may need another byte too
			}
			b = rest
		}
		after = pagedMemoryUsage(o.typ, n)
	case changeText:
		offset, part, _ := uvarint(b)
		after = pagedMemoryUsage(String, o.large.textCapacityFor(int(offset)+len(part)))
	}
	return max(0, after-o.Bytes())
}

// Change applies c. It always returns 0, because rows do not expire individually.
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
		o.typ = o.large.storedType()
	case changeText:
		offset, part, _ := uvarint(b)
		o.large.writeText(int(offset), part)
	}
	if o.isCopy && o.large != nil && !o.large.borrowed {
		o.diverged = true
	}
	return 0
}

// applyRowChanges applies encoded row changes to an Object's value. If v still shares its pages with another Value,
// small changes are only queued in v.pending, which avoids copying the pages.
func (v *Value) applyRowChanges(changes []byte) {
	v.Record = v.borrowed && len(changes) <= maxPendingBytes
	v.Apply(changes)
	v.applyPendingIfNeeded() // do this once here, or every command that opens the value would repeat it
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
	o.large = new(Value)
	b = o.large.openOrder(typ, b)
	o.large.copyPositions(o.large.positions)
	o.large.rows.copyFromBytes(layouts[o.large.Type], b)
	o.large.buildIndex()
}

// CanChange validates an untrusted change before it is passed to Change.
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
			return fmt.Errorf("%w: cannot apply a row change to a string or a small value", ErrDamaged)
		}
		return o.large.CanApply(b)
	case changeText:
		if offset, part, ok := uvarint(b); !ok || !o.canWriteText(offset, part) {
			return fmt.Errorf("%w: string write is out of range, or its target is not a long string", ErrDamaged)
		}
		return nil
	}
	return fmt.Errorf("%w: unknown change type %d", ErrDamaged, c.Data[0])
}

// spareValues recycles the Values of discarded copies. Keeping a spare Value in a field would make every Object
// larger.
var spareValues = sync.Pool{New: func() any { return new(Value) }}

// CopyTo makes dst a copy of o. A large value is borrowed from o, copy-on-write.
func (o *Object) CopyTo(dst limit.Object) {
	d := dst.(*Object)
	if v := d.large; v != nil {
		v.pending.reset()
		*v = Value{Changes: v.Changes[:0], pending: v.pending, positionBuf: v.positionBuf}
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

// CopyBytes estimates the memory of a copy made by CopyTo, excluding the data that it shares with the original.
func (o *Object) CopyBytes() int {
	if o.large == nil || o.diverged {
		return o.Bytes()
	}
	return objectBytes + valueBytes
}

// Share implements limit.Value.Share. It returns a copy-on-write snapshot of a large object, or false for a small
// one.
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

// borrowFrom makes v a copy-on-write view of a large value, which must not change while v is in use.
func (v *Value) borrowFrom(from *Value) {
	v.Type, v.text, v.textDigest = from.Type, from.text, from.textDigest
	v.Changes, v.borrowed, v.paged = v.Changes[:0], true, true
	v.pending.copyFrom(&from.pending)
	v.copyOrderFrom(from)
	v.rows.borrowFrom(&from.rows)
	v.index.borrowFrom(&from.index)
}
