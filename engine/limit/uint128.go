package limit

import "math/bits"

// uint128 is an unsigned 128-bit integer. A bucket's usage, used·period, needs 116 bits for the largest valid
// parameters.
type uint128 struct{ hi, lo uint64 }

// mul returns the 128-bit product of two non-negative numbers.
func mul(a, b int64) uint128 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	return uint128{hi, lo}
}

// plus returns w + v. It does not check for overflow, because all sums in this package fit in 128 bits.
func (w uint128) plus(v uint128) uint128 {
	lo, carry := bits.Add64(w.lo, v.lo, 0)
	hi, _ := bits.Add64(w.hi, v.hi, carry)
	return uint128{hi, lo}
}

// minus returns w − v, or 0 if v > w.
func (w uint128) minus(v uint128) uint128 {
	lo, borrow := bits.Sub64(w.lo, v.lo, 0)
	hi, borrow := bits.Sub64(w.hi, v.hi, borrow)
	if borrow != 0 {
		return uint128{}
	}
	return uint128{hi, lo}
}

func (w uint128) greaterThan(v uint128) bool {
	return w.hi > v.hi || (w.hi == v.hi && w.lo > v.lo)
}

func (w uint128) isZero() bool { return w.hi|w.lo == 0 }

// div returns ⌊w/d⌋ and the remainder. d must be positive.
func (w uint128) div(d int64) (quo uint128, rem int64) {
	u := uint64(d)
	if w.hi == 0 {
		// Fast path: most values are below 2^64 and need only one hardware division.
		q := w.lo / u
		return uint128{0, q}, int64(w.lo - q*u)
	}
	// Div64 panics unless hi < u, so the high word is divided first.
	hi := w.hi / u
	lo, r := bits.Div64(w.hi-hi*u, w.lo, u)
	return uint128{hi, lo}, int64(r)
}

// divSaturating returns ⌊w/d⌋ and the remainder as int64s. A quotient above maxQuotient, which only corrupt
// state can produce, yields (maxQuotient, 0) instead of a panic or an overflow.
func (w uint128) divSaturating(d int64) (quo, rem int64) {
	q, r := w.div(d)
	if q.hi != 0 || q.lo > maxQuotient {
		return maxQuotient, 0
	}
	return int64(q.lo), r
}

// divCeil returns ⌈w/d⌉, saturating like divSaturating.
func (w uint128) divCeil(d int64) int64 {
	q, r := w.divSaturating(d)
	if r > 0 {
		q++
	}
	return q
}

// maxQuotient is the value at which quotients saturate. It is far above any valid quotient, yet low enough that
// adding 1 or subtracting it from a capacity cannot overflow an int64.
const maxQuotient = 1<<63 - 1<<55

// ceilMillis turns nanoseconds into milliseconds, rounded up.
func ceilMillis(ns int64) int64 {
	return int64((uint64(ns) + 999_999) / 1_000_000)
}
