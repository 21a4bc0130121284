package layers

import (
	"fmt"
	"slices"
	"unsafe"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Record stores a stack that has several layers or a raise. It is the limit.Object for limit.KindLayers. A change
// replaces the whole record. In the encoding, numbers are unsigned varints and strings are length-prefixed:
//
//	record  Mark, Day, Zone, number of layers, layers
//	layer   Rule, Until, A, B, C, Zone, Note
type Record struct {
	Mark  int64 // policy generation (Policy.Overrides) that the record belongs to
	Stack       // Layers is shared between copies, so never modified in place
}

func init() { limit.Register(limit.KindLayers, "layers", func() limit.Object { return new(Record) }) }

// Append implements limit.Object.
func (r *Record) Append(dst []byte) []byte {
	dst = appendZone(fields.Append(dst, r.Mark, int64(r.Day)), r.Zone)
	dst = fields.Append(dst, int64(len(r.Layers)))
	for i := range r.Layers {
		o := &r.Layers[i]
		dst = fields.Append(dst, int64(o.Rule), o.Until, o.Limit.A, o.Limit.B, o.Limit.C)
		dst = fields.AppendText(appendZone(dst, o.Zone), o.Note)
	}
	return dst
}

func appendZone(dst []byte, z *calendar.Zone) []byte {
	if z == nil {
		return fields.AppendText(dst, "")
	}
	return fields.AppendText(dst, z.String())
}

var errCorrupt = fmt.Errorf("%w: a key's overrides record is truncated, or has a number out of range", limit.ErrDamaged)

// Decode implements limit.Object.
func (r *Record) Decode(b []byte) (rest []byte, err error) {
	in := fields.Reader{Rest: b}
	*r = Record{Mark: in.Number(forever)}
	r.Day, r.Zone = uint8(in.Number(calendar.MaxDay)), readZone(&in)
	r.Layers = make([]policy.Override, in.Number(maxLayers))
	for i := range r.Layers {
		o := &r.Layers[i]
		o.Rule, o.Until = policy.Rule(in.Number(int64(policy.Plus))), in.Number(forever)
		o.Limit = limit.Params{A: in.Number(limit.MaxUnits), B: in.Number(limit.MaxUnits), C: in.Number(forever)}
		o.Zone, o.Note = readZone(&in), string(in.Text(policy.MaxNote))
		known := o.Rule == policy.OtherLimit || o.Rule.Decides() || (o.Rule.Raises() && view.Raise(o.Limit) > 0)
		if !known {
			return nil, errCorrupt
		}
	}
	if in.Bad {
		return nil, errCorrupt
	}
	return in.Rest, nil
}

func readZone(in *fields.Reader) *calendar.Zone {
	name := in.Text(calendar.MaxName)
	if len(name) == 0 {
		return nil
	}
	return calendar.Stored(name)
}

// Valid implements limit.Object. A layer's limit is checked against the policy later, when it is used.
func (r *Record) Valid(p limit.Params) error {
	if p != (limit.Params{}) {
		return errCorrupt
	}
	return nil
}

// Until implements limit.Object.
func (r *Record) Until(limit.Params) (until int64) {
	if r.Day != 0 {
		return forever
	}
	for i := range r.Layers {
		until = max(until, r.Layers[i].Until)
	}
	return until
}

// Bytes implements limit.Object.
func (r *Record) Bytes() int {
	n := int(unsafe.Sizeof(*r)) + len(r.Layers)*int(unsafe.Sizeof(policy.Override{}))
	for i := range r.Layers {
		n += len(r.Layers[i].Note)
	}
	return n
}

// GrowBy implements limit.Object.
func (r *Record) GrowBy(c *limit.Change) int {
	next := *r
	next.Change(c)
	return max(next.Bytes()-r.Bytes(), 0)
}

// Change implements limit.Object. c.Data is a whole record, as encoded by Append.
func (r *Record) Change(c *limit.Change) (ended int) {
	var next Record
	if _, err := next.Decode(c.Data); err == nil {
		*r = next
	}
	return 0
}

// CanChange implements limit.Object.
func (r *Record) CanChange(c *limit.Change) error {
	rest, err := new(Record).Decode(c.Data)
	if len(c.Data) > 0 && (err != nil || len(rest) > 0) {
		return errCorrupt
	}
	return nil
}

// CopyTo implements limit.Object.
func (r *Record) CopyTo(dst limit.Object) { *dst.(*Record) = *r }

// Shift converts the layers' expiry times to another clock, using move.
func (r *Record) Shift(move func(int64) int64) {
	r.Layers = slices.Clone(r.Layers)
	for i := range r.Layers {
		r.Layers[i].Until = move(r.Layers[i].Until)
	}
}
