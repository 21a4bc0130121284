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

// Record is the limit.Object of limit.KindLayers, for a stack that is not Single. It is stored, and changed as a whole,
// in this form. Numbers are unsigned varints, and a text follows its length.
//
//	record  mark, day, zone, the number of layers, and those
//	layer   rule, Until, A, B, C, zone, note
type Record struct {
	Mark  int64 // the Overrides of the policy that it is for
	Stack       // copies share its layers, so they are replaced and never changed
}

func init() { limit.Register(limit.KindLayers, "layers", func() limit.Object { return new(Record) }) }

// Append is that of limit.Object.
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

var errCorrupt = fmt.Errorf("%w: the overrides of a key are cut short, or a number is out of range", limit.ErrDamaged)

// Decode is that of limit.Object.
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

// Valid is that of limit.Object. Whether a limit suits the policy is asked when it is used.
func (r *Record) Valid(p limit.Params) error {
	if p != (limit.Params{}) {
		return errCorrupt
	}
	return nil
}

// Until is that of limit.Object.
func (r *Record) Until(limit.Params) (until int64) {
	if r.Day != 0 {
		return forever
	}
	for i := range r.Layers {
		until = max(until, r.Layers[i].Until)
	}
	return until
}

// Bytes is that of limit.Object.
func (r *Record) Bytes() int {
	n := int(unsafe.Sizeof(*r)) + len(r.Layers)*int(unsafe.Sizeof(policy.Override{}))
	for i := range r.Layers {
		n += len(r.Layers[i].Note)
	}
	return n
}

// GrowBy is that of limit.Object.
func (r *Record) GrowBy(c *limit.Change) int {
	next := *r
	next.Change(c)
	return max(next.Bytes()-r.Bytes(), 0)
}

// Change is that of limit.Object. Its Data is what Append writes.
func (r *Record) Change(c *limit.Change) (ended int) {
	var next Record
	if _, err := next.Decode(c.Data); err == nil {
		*r = next
	}
	return 0
}

// CanChange is that of limit.Object.
func (r *Record) CanChange(c *limit.Change) error {
	rest, err := new(Record).Decode(c.Data)
	if len(c.Data) > 0 && (err != nil || len(rest) > 0) {
		return errCorrupt
	}
	return nil
}

// CopyTo is that of limit.Object.
func (r *Record) CopyTo(dst limit.Object) { *dst.(*Record) = *r }

// Shift moves the ends of the layers to another clock.
func (r *Record) Shift(move func(int64) int64) {
	r.Layers = slices.Clone(r.Layers)
	for i := range r.Layers {
		r.Layers[i].Until = move(r.Layers[i].Until)
	}
}
