package limit

import (
	"fmt"
)

// leveledObject is an Object with stored forms of several format levels.
type leveledObject interface {
	Level() int
	LevelOf(encoded []byte) int
}

// Level is the format level that a program needs to read the value. Older ones take a limit of 0 for damage.
func (v *Value) Level() int {
	if v.Kind < KindCalendar {
		return v.Kind.Level()
	}
	zeroLimit := v.Limit.A == 0 && v.Kind.allowsZeroLimit()
	switch {
	case v.storedKind() == kindOverage, zeroLimit && v.Limit.C != LifetimeEnd:
		return overageLevel
	case zeroLimit:
		return plansLevel
	}
	if o, ok := v.Object.(leveledObject); ok {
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
	case !v.Kind.isKnown():
		return fmt.Errorf("%w: kind %d is none", ErrDamaged, v.Kind)
	case v.Kind.HasObject():
		return v.validateObject()
	case v.Object != nil:
		return fmt.Errorf("%w: kind %d with the state of another", ErrDamaged, v.Kind)
	case v.Kind == KindBucket, v.Kind == KindLeak:
		return v.validateBucket()
	case v.Kind == KindCalendar:
		return v.validateCalendar()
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
	return v.validateWindow()
}

// Taken describes the request that took the units of a refund. Units refill, or leave their window,
// by themselves; a late refund that does not know the request, with the zero Taken, gives them back a
// second time. One that knows it never lets a limiter admit more than if the request had taken fewer
// units to begin with.
type Taken struct {
	Age   int64 // how long ago the request was sent, ns: 1 … MaxPeriod; 0: the request is not known
	Units int64 // how many units it took
}

// Refund gives units back to any limiter but leases, under its own limit. With store v has
// changed: as Request.Decide has it.
func (v *Value) Refund(units int64, of Taken, c *Change, now int64) (r Result, store bool) {
	l, was := WindowLimitOf(v.Limit), v.W
	switch v.Kind {
	case KindBucket, KindLeak:
		var b Bucket
		b, r = BucketLimitOf(v.Limit).Refund(v.Bucket(), units, of, now)
		v.SetBucket(b)
	case KindFixed:
		var w Fixed
		w, r = l.RefundFixed(v.Fixed(), units, of, now)
		v.SetFixed(w)
	case KindSliding:
		var s Sliding
		s, r = l.RefundSliding(v.Sliding(), units, of, now)
		v.SetSliding(s)
	case KindLog:
		var change LogChange
		change, r = l.RefundLog(v.Log(), units, of, now)
		c.Log = change
		return r, units > 0 && change != (LogChange{})
	case KindCalendar:
		r = v.refundCalendar(units, of, now)
	}
	return r, units > 0 && v.W != was
}
