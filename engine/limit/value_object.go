package limit

import (
	"fmt"
	"reflect"
)

// Object is variable-size state under a key, such as a sliding log, leases or a string. Package table stores it
// separately from the fixed-size records. These methods let code store, copy and replicate a value without knowing
// its kind.
type Object interface {
	// Append appends the Object's encoding. Decode reads that encoding into a new Object, and returns the remaining
	// bytes.
	Append(dst []byte) []byte
	Decode(b []byte) (rest []byte, err error)
	// Valid returns an error if the Object or its limit p is corrupt. Errors from Valid, Decode and CanChange wrap
	// ErrDamaged.
	Valid(p Params) error

	// Until returns the expiry: the time (unix ns) from which the Object is equivalent to a missing key. It returns
	// 0 for an empty Object, and a time after MaxTime if the Object does not expire.
	Until(p Params) int64

	// Bytes returns the memory used by the Object. GrowBy returns an upper bound on the memory that c would add.
	Bytes() int
	GrowBy(c *Change) int

	// Change applies c, and returns the number of expired leases that it dropped. CanChange validates a change from
	// an external source before it is applied.
	Change(c *Change) (ended int)
	CanChange(c *Change) error

	// CopyTo makes dst a copy that can be modified without affecting the receiver. dst must be new or an earlier
	// copy. The copy may share memory with the receiver, and becomes invalid when the receiver changes.
	CopyTo(dst Object)
}

// Change describes a modification of an Object. Deciding and applying are separate steps, so that the caller can
// check its memory limit and log the change in between. The zero Change changes nothing.
type Change struct {
	Log   LogChange
	Lease LeaseChange

	// Data is the change for any other kind of Object, in that kind's own encoding. Applying it must be
	// deterministic, on any node and at any time. Object.Change copies any bytes that it retains.
	Data []byte

	// Whole means that Data replaces the entire Object, so earlier changes do not matter.
	Whole bool
}

// objectKind describes a kind whose values have an Object.
type objectKind struct {
	name  string
	make  func() Object
	empty Object // shared empty instance; never modified
}

var objectKinds = [MaxKind + 1]objectKind{
	KindLog:    {"log", func() Object { return new(Log) }, new(Log)},
	KindLeases: {"leases", func() Object { return new(Leases) }, new(Leases)},
}

// Register registers a kind whose values have an Object. The function make returns an empty Object, and name is the
// result of Kind.String. Call Register from an init function.
func Register(k Kind, name string, make func() Object) {
	if k <= lastNarrowKind || k > MaxKind || k.HasObject() {
		panic(fmt.Sprintf("limit: kind %d is already registered or out of range", k))
	}
	objectKinds[k] = objectKind{name, make, make()}
}

// HasObject says whether values of the kind have an Object.
func (k Kind) HasObject() bool { return objectKinds[k&MaxKind].make != nil }

// NewObject makes an empty Object of the kind.
func (k Kind) NewObject() Object { return objectKinds[k].make() }

// ObjectOf returns v's Object. If v is not of kind k or has no Object yet, it returns a shared empty Object, which
// must not be modified.
func (v *Value) ObjectOf(k Kind) Object {
	if v.Kind == k && v.Object != nil {
		return v.Object
	}
	return objectKinds[k].empty
}

// GrowBy returns an upper bound on the memory needed to apply c to v's Object of kind k, including a new Object if
// v has none yet.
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

// Share returns a cheap snapshot of a value whose Object is large. Later changes to the Object do not affect the
// snapshot, so it can be encoded without a lock. ok is false if the Object is not large, or its kind does not
// support snapshots.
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
		return fmt.Errorf("%w: value of kind %d holds the state of a different kind", ErrDamaged, v.Kind)
	}
	return o.Valid(v.Limit)
}
