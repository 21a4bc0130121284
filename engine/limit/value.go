package limit

import (
	"fmt"
)

// leveledObject is an Object whose format level depends on its content.
type leveledObject interface {
	Level() int
	LevelOf(encoded []byte) int
}

// Level returns the format level required to read the value. A limit of 0 needs a higher level, because older
// releases reject it as corrupt.
func (v *Value) Level() int {
	if v.Kind < KindData {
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

// Value is the state of one key, together with the limit under which it was stored. The meaning of W depends on
// Kind:
//
//	bucket, leak:  FullAt, Rem, 0
//	fixed:         Start, Count, 0
//	sliding:       Start, Prev, Cur
//	calendar:      Count, overage + 1 (0 if the overage follows from the limit), 0
//	number:        expiry (unix ns), the integer, 0
//	receipt:       see engine/internal/receipt; Ban holds the receipt's expiry
//	any other:     unused; the state is in Object
//
// The zero Value represents a missing key. A Value read from an engine shares its Object with the engine, so the
// Object is read-only, and valid only until the transaction's next operation.
type Value struct {
	Kind   Kind
	Limit  Params
	W      [3]int64
	Object Object // nil if the kind has no Object; may be nil if the Object is empty

	// Ban is the end of the key's ban in unix ns, or 0 if there is none. Until then, policies with a ban option
	// deny the key regardless of its usage.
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

// Expiry returns the time (unix ns) from which the value is equivalent to a missing key, or 0 for an empty value. A
// value does not expire before its ban ends.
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

// Look returns the value's stored limit, its remaining units and the time until it resets, as of now. Allowed is
// always 1 and WaitMs 0. For the zero Value, all fields except Allowed are 0.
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
		return v.calendarStatus(now)
	}
	if o, ok := v.Object.(interface{ Look(Params, int64) Result }); ok {
		return o.Look(v.Limit, now)
	}
	return Result{Allowed: 1}
}

// Valid returns an error wrapping ErrDamaged if the value is corrupt, meaning that no decision could have produced
// it. It checks that the limit and the state are within the bounds for which this package is exact, as far as
// possible without the current time.
func (v *Value) Valid() error {
	if v.Ban < 0 || v.Ban > MaxBan {
		return fmt.Errorf("%w: ban expiry time %d is out of range", ErrDamaged, v.Ban)
	}
	switch {
	case !v.Kind.isKnown():
		return fmt.Errorf("%w: unknown value kind %d", ErrDamaged, v.Kind)
	case v.Kind.HasObject():
		return v.validateObject()
	case v.Object != nil:
		return fmt.Errorf("%w: value of kind %d holds the state of a different kind", ErrDamaged, v.Kind)
	case v.Kind == KindBucket, v.Kind == KindLeak:
		return v.validateBucket()
	case v.Kind == KindCalendar:
		return v.validateCalendar()
	case v.Kind == KindReceipt:
		// A receipt stores the limit of the counter that it charged. The counter's kind is in W[1], above the 53
		// bits of units.
		of := Value{Kind: Kind(v.W[1] >> 53 & 15), Limit: v.Limit}
		if v.Ban == 0 || v.W[0] > MaxTime || v.W[0]|v.W[1]|v.W[2] < 0 || (of.Kind > KindLeases && of.Kind != KindCalendar) {
			return fmt.Errorf("%w: receipt has no expiry or has invalid fields %v", ErrDamaged, v.W)
		}
		return of.Valid()
	case v.Kind == KindNumber:
		if v.Limit != (Params{}) || v.Ban != 0 || v.W[0] < 1 || v.W[2] != 0 {
			return fmt.Errorf("%w: integer value has an invalid expiry or unexpected fields", ErrDamaged)
		}
		return nil
	}
	return v.validateWindow()
}

// Taken describes the request that is being refunded. With it, a refund never lets a limiter allow more than if the
// request had cost less in the first place. The zero Taken means that the request is unknown. A late refund can
// then give back units that the limiter has already regained over time.
type Taken struct {
	Age   int64 // ns since the request was sent, at most MaxPeriod; 0 if the request is unknown
	Units int64 // units charged to the request
}

// Refund returns units to a counter of any algorithm except leases, under the counter's stored limit. store and c
// have the same meaning as in Request.Decide.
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
