package limit

import (
	"fmt"
	"reflect"
)

// Object is the state under a key that no fixed number of words can hold: the entries of a
// sliding log, leases, a string. Package table keeps it beside its records. Whatever stores,
// copies and replicates values does it by these methods, and need not know the kind.
type Object interface {
	// Append appends the stored form. Decode makes a new Object what Append wrote, and
	// returns the bytes after that.
	Append(dst []byte) []byte
	Decode(b []byte) (rest []byte, err error)
	// Valid says whether changes can have made it, under the limit beside it. Errors, as
	// those of Decode and CanChange, wrap ErrDamaged.
	Valid(p Params) error

	// Until is the first instant, unix ns, from which on the key is as new: 0 if it always
	// was, math.MaxInt64 if that never comes.
	Until(p Params) int64

	// Bytes is the memory that it takes, and GrowBy how much more it takes after a change,
	// at most.
	Bytes() int
	GrowBy(c *Change) int

	// Change changes it, and returns how many leases had run out and were dropped. CanChange
	// says whether a change that comes from outside may be made.
	Change(c *Change) (ended int)
	CanChange(c *Change) error

	// CopyTo makes dst, which is new or an older copy, one that can be changed while this
	// one stays as it is. It may share memory with this one: when this one changes, the copy
	// is of no use any more.
	CopyTo(dst Object)
}

// Change is what happens to an Object. It is decided first and made later, so that others
// can see whether the memory is there, and log it. The zero Change changes nothing.
type Change struct {
	Log   LogChange
	Lease LeaseChange

	// Data is what happens to an Object of any other kind, in a form of its own. It makes
	// equal Objects of equal ones, everywhere and at any time. Change copies what it keeps.
	Data []byte

	// Whole says that Data makes the same Object of any: changes before it do not matter.
	Whole bool
}

// objectKind is what there is to know of a kind whose values have an Object.
type objectKind struct {
	name  string
	make  func() Object
	empty Object // never changed
}

var objectKinds = [MaxKind + 1]objectKind{
	KindLog:    {"log", func() Object { return new(Log) }, new(Log)},
	KindLeases: {"leases", func() Object { return new(Leases) }, new(Leases)},
}

// Register makes known a kind whose values have an Object, of which make makes an empty one.
// The name is what the command TYPE replies. Call it from an init function.
func Register(k Kind, name string, make func() Object) {
	if k <= lastNarrowKind || k > MaxKind || k.HasObject() {
		panic(fmt.Sprintf("limit: kind %d is taken, or none that there can be", k))
	}
	objectKinds[k] = objectKind{name, make, make()}
}

// HasObject says whether values of the kind have an Object.
func (k Kind) HasObject() bool { return objectKinds[k&MaxKind].make != nil }

// NewObject makes an empty Object of the kind.
func (k Kind) NewObject() Object { return objectKinds[k].make() }

// ObjectOf is the value's Object, or an empty one, which must not be changed, if the value is
// not of that kind or has none yet.
func (v *Value) ObjectOf(k Kind) Object {
	if v.Kind == k && v.Object != nil {
		return v.Object
	}
	return objectKinds[k].empty
}

// GrowBy is how much memory a change to the value's Object of that kind takes at most, also
// when it has none yet.
func (v *Value) GrowBy(k Kind, c *Change) int {
	o := v.ObjectOf(k)
	if o == objectKinds[k].empty {
		return o.Bytes() + o.GrowBy(c)
	}
	return o.GrowBy(c)
}

// Log is the state of a value of KindLog, else nil.
func (v *Value) Log() *Log {
	g, _ := v.Object.(*Log)
	return g
}

// Leases is the state of a value of KindLeases, else nil.
func (v *Value) Leases() *Leases {
	g, _ := v.Object.(*Leases)
	return g
}

// Share copies a value whose Object is large. The copy costs little and stays as it is when the Object
// changes, so that it can be encoded without a lock. ok is false if the value is not large.
func (v *Value) Share() (copied Value, ok bool) {
	o, ok := v.Object.(interface{ Share() (Object, bool) })
	if !ok {
		return Value{}, false
	}
	copied = *v
	copied.Object, ok = o.Share()
	return copied, ok
}

func (v *Value) validateObject() error {
	o := v.ObjectOf(v.Kind)
	if v.W != [3]int64{} || reflect.TypeOf(o) != reflect.TypeOf(objectKinds[v.Kind].empty) {
		return fmt.Errorf("%w: kind %d with the state of another", ErrDamaged, v.Kind)
	}
	return o.Valid(v.Limit)
}
