package limit

import "fmt"

// Kind says what a value is: which algorithm decides on it. The numbers, up to
// MaxKind, are stored in files: never renumber.
type Kind uint8

const (
	None        Kind = 0 // no value: as new
	KindBucket  Kind = 1 // token bucket (THROTTLE, CL.THROTTLE)
	KindLeak    Kind = 2 // leaky bucket (LEAK)
	KindFixed   Kind = 3 // fixed window
	KindSliding Kind = 4 // sliding window of two counters
	KindLog     Kind = 5 // sliding log
	KindLeases  Kind = 6 // leases of a concurrency limit (ACQUIRE)
	KindNumber  Kind = 7 // whole number, which INCR counts: a string of Redis
	KindData    Kind = 8 // any other value of Redis, see engine/data

	KindCalendar Kind = 9  // calendar window
	KindLoans    Kind = 10 // token bucket that has lent tokens (BORROW)
	KindReceipt  Kind = 11 // what a request with an ID has taken; only in hidden databases of package engine
	KindLedger   Kind = 12 // usage of past periods; likewise
	KindLayers   Kind = 13 // the overrides of a key that has several, or a raise; likewise
	KindGrants   Kind = 14 // units that were added to a calendar quota; likewise

	// kindOverage stands for KindCalendar in the stored form of a value that has its overage. No Value has this kind.
	kindOverage Kind = 15

	MaxKind = 127
)

// Level is the format level from which on there are values of the kind (see
// engine.FormatLevel). Programs that know only a lower one cannot read them.
func (k Kind) Level() int {
	switch {
	case k <= lastNarrowKind:
		return 1
	case k == KindCalendar:
		return 3
	case k == KindLoans:
		return 7
	case k == KindReceipt, k == KindLedger:
		return 10
	case k == KindLayers, k == KindGrants:
		return plansLevel
	}
	return 2
}

// Those of package policy.
const (
	plansLevel   = 11
	overageLevel = 13
)

// leveled is an Object with stored forms of several format levels.
type leveled interface {
	Level() int
	LevelOf(encoded []byte) int
}

// Level is the format level that a program needs to read the value. Older ones take a limit of 0 for damage.
func (v *Value) Level() int {
	if v.Kind < KindCalendar {
		return v.Kind.Level()
	}
	noUnits := v.Limit.A == 0 && v.Kind.mayHaveNoUnits()
	switch {
	case v.storedKind() == kindOverage, noUnits && v.Limit.C != LifetimeEnd:
		return overageLevel
	case noUnits:
		return plansLevel
	}
	if o, ok := v.Object.(leveled); ok {
		return o.Level()
	}
	return v.Kind.Level()
}

func (v *Value) storedKind() Kind {
	if v.Kind == KindCalendar && v.W[1] != 0 {
		return kindOverage
	}
	return v.Kind
}

// mayHaveNoUnits reports whether values of the kind can hold the limit of a calendar quota.
func (k Kind) mayHaveNoUnits() bool { return k == KindCalendar || k == KindReceipt }

// Algorithm is the kind of the policies that decide on values of this kind.
func (k Kind) Algorithm() Kind {
	if k == KindLoans {
		return KindBucket
	}
	return k
}

// known says whether this program has the kind.
func (k Kind) known() bool {
	return k > None && (k <= KindSliding || k == KindNumber || k == KindCalendar || k == KindReceipt || (k <= MaxKind && k.HasObject()))
}

// String is the kind's name as the command TYPE replies it.
func (k Kind) String() string {
	switch k {
	case None:
		return "none"
	case KindBucket:
		return "bucket"
	case KindLeak:
		return "leak"
	case KindFixed:
		return "fixed"
	case KindSliding:
		return "sliding"
	case KindNumber:
		return "string"
	case KindCalendar:
		return "calendar"
	case KindReceipt:
		return "receipt"
	}
	if k <= MaxKind && k.HasObject() {
		return objectKinds[k].name
	}
	return "unknown"
}

// Params is a limit in stored form, whatever the kind.
//
//	bucket, leak:         A capacity, B rate count, C rate period (ns)
//	fixed, sliding, log:  A limit,    B 0,          C period (ns)
//	leases:               A limit,    B 0,          C time to live (ns)
//	calendar:             A limit,    B start,      C end of the window (unix ns)
type Params struct{ A, B, C int64 }

// Value is the state under one key, with the limit of its last decision.
// W holds the numbers of the kind:
//
//	bucket, leak:  FullAt, Rem, 0
//	fixed:         Start, Count, 0
//	sliding:       Start, Prev, Cur
//	calendar:      Count, 1 + the overage or 0 if the limit implies that, 0
//	receipt:       see engine/internal/receipt; it lives until Ban
//	any other:     unused; the state is in Object
//
// The zero Value is no value. A Value read from an engine shares its Object with
// the engine: that is read only, and valid until the transaction goes on.
type Value struct {
	Kind   Kind
	Limit  Params
	W      [3]int64
	Object Object // nil: none, or an empty one

	// Ban is until when the key is refused whatever its state is, unix ns, by
	// policies that ban; 0: it is not.
	Ban int64
}

// MaxBan is the latest end of a ban, unix ns.
const MaxBan = MaxTime + MaxPeriod

// Bucket is the state of a value of KindBucket or KindLeak.
func (v *Value) Bucket() Bucket { return Bucket{FullAt: v.W[0], Rem: v.W[1]} }

// SetBucket stores the state of a bucket.
func (v *Value) SetBucket(b Bucket) { v.W = [3]int64{b.FullAt, b.Rem, 0} }

// Fixed is the state of a value of KindFixed.
func (v *Value) Fixed() Fixed { return Fixed{Start: v.W[0], Count: v.W[1]} }

// SetFixed stores the state of a fixed window.
func (v *Value) SetFixed(w Fixed) { v.W = [3]int64{w.Start, w.Count, 0} }

// Sliding is the state of a value of KindSliding.
func (v *Value) Sliding() Sliding { return Sliding{Start: v.W[0], Prev: v.W[1], Cur: v.W[2]} }

// SetSliding stores the state of a sliding window.
func (v *Value) SetSliding(s Sliding) { v.W = [3]int64{s.Start, s.Prev, s.Cur} }

// Expiry is the first instant (unix ns) from which on the value is as new, so
// equal to no value; 0 if it always was. One that is banned is not.
func (v *Value) Expiry() int64 { return max(v.stateExpiry(), v.Ban) }

func (v *Value) stateExpiry() int64 {
	switch v.Kind {
	case KindBucket, KindLeak:
		return v.Bucket().Expiry()
	case KindFixed:
		return v.Fixed().Expiry(WindowLimitOf(v.Limit))
	case KindSliding:
		return v.Sliding().Expiry(WindowLimitOf(v.Limit))
	case KindNumber:
		return v.W[0]
	case KindCalendar:
		if v.W[0] == 0 {
			return 0
		}
		return v.Limit.C
	}
	if v.Object == nil {
		return 0
	}
	return v.Object.Until(v.Limit)
}

// Look is the value as it is at now, under its own limit: allowed 1, the
// limit, what remains and the time until it is as new; wait is 0. For no
// value it is the zero Result but for Allowed.
func (v *Value) Look(now int64) Result {
	switch v.Kind {
	case KindBucket, KindLeak:
		return BucketLimitOf(v.Limit).Look(v.Bucket(), now)
	case KindFixed:
		return WindowLimitOf(v.Limit).LookFixed(v.Fixed(), now)
	case KindSliding:
		return WindowLimitOf(v.Limit).LookSliding(v.Sliding(), now)
	case KindLog:
		return WindowLimitOf(v.Limit).LookLog(v.Log(), now)
	case KindLeases:
		return LeaseLimitOf(v.Limit).Look(v.Leases(), now)
	case KindCalendar:
		return v.lookCalendar(now)
	}
	if o, ok := v.Object.(interface{ Look(Params, int64) Result }); ok {
		return o.Look(v.Limit, now)
	}
	return Result{Allowed: 1}
}

// Valid says whether the value is one that decisions can have made, as far as
// that can be told without the time: its limit and all its numbers are within
// the bounds for which the functions of this package are exact. The errors
// wrap ErrDamaged.
func (v *Value) Valid() error {
	if v.Ban < 0 || v.Ban > MaxBan {
		return fmt.Errorf("%w: a ban until %d", ErrDamaged, v.Ban)
	}
	switch {
	case !v.Kind.known():
		return fmt.Errorf("%w: kind %d is none", ErrDamaged, v.Kind)
	case v.Kind.HasObject():
		return v.validObject()
	case v.Object != nil:
		return fmt.Errorf("%w: kind %d with the state of another", ErrDamaged, v.Kind)
	case v.Kind == KindBucket, v.Kind == KindLeak:
		return v.validBucket()
	case v.Kind == KindCalendar:
		return v.validCalendar()
	case v.Kind == KindReceipt:
		// It has the limit of a counter, whose kind is above the units of W[1].
		of := Value{Kind: Kind(v.W[1] >> 53 & 15), Limit: v.Limit}
		if v.Ban == 0 || v.W[0] > MaxTime || v.W[0]|v.W[1]|v.W[2] < 0 || (of.Kind > KindLeases && of.Kind != KindCalendar) {
			return fmt.Errorf("%w: a receipt of %v", ErrDamaged, v.W)
		}
		return of.Valid()
	case v.Kind == KindNumber:
		if v.Limit != (Params{}) || v.Ban != 0 || v.W[0] < 1 || v.W[2] != 0 {
			return fmt.Errorf("%w: a number with more than a number and a time", ErrDamaged)
		}
		return nil
	}
	return v.validWindow()
}

func (v *Value) validBucket() error {
	l, b := BucketLimitOf(v.Limit), v.Bucket()
	if err := l.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	switch {
	case b.FullAt < 0:
		return fmt.Errorf("%w: a bucket is full at %d, before time began", ErrDamaged, b.FullAt)
	case b.Rem < 0 || b.Rem >= l.Rate.Count:
		return fmt.Errorf("%w: a bucket's remainder is %d under a rate count of %d", ErrDamaged, b.Rem, l.Rate.Count)
	case b.FullAt-MaxTime > MaxFill-1 && b.Rem > 0:
		return fmt.Errorf("%w: a bucket is full later than any can be", ErrDamaged)
	case v.W[2] != 0:
		return fmt.Errorf("%w: a bucket with more than a bucket's numbers", ErrDamaged)
	}
	return nil
}

// maxCount is the largest count a window can have: lowering a limit does not
// lower what FORCE counted under the largest.
const maxCount = 2 * MaxUnits

func (v *Value) validWindow() error {
	l := WindowLimitOf(v.Limit)
	if err := l.Check(v.Kind); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	switch {
	case v.Limit.B != 0:
		return fmt.Errorf("%w: a window with a rate", ErrDamaged)
	case v.W[0] < 0 || v.W[0] > MaxTime || v.W[0]%l.Period != 0:
		return fmt.Errorf("%w: a window begins at %d, where none of its period of %d ns does", ErrDamaged, v.W[0], l.Period)
	case v.W[1] < 0 || v.W[1] > maxCount || v.W[2] < 0 || v.W[2] > maxCount:
		return fmt.Errorf("%w: a window has counted %d and %d", ErrDamaged, v.W[1], v.W[2])
	case v.Kind == KindFixed && v.W[2] != 0:
		return fmt.Errorf("%w: a fixed window with two counts", ErrDamaged)
	}
	return nil
}
