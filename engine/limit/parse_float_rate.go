package limit

import (
	"math"
	"math/bits"
	"sort"
)

// This file parses rates that a client computed in floating point, and recovers the original fraction:
// 1.6666666666666667 is 5/3. Nothing here allocates.

const (
	// tolerance is the relative error that is attributed to rounding: one part in 10^12. It is large enough for
	// Lua, which prints 14 digits. It is small enough to tell apart all rates of up to 100,000 units per period,
	// for whole-second periods of up to 30 days.
	tolerance = 1e12
	// boundedTolerance is the relative error, one part in 1000, that is accepted if no fraction within tolerance
	// fits in a Rate.
	boundedTolerance = 1000
	// maxDigits is how many significant digits are read. A float64 needs 17.
	maxDigits = 18
)

var powersOfTen = [maxDigits + 1]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18}

// parseFloatRate reads a rate whose count is any positive decimal number.
func parseFloatRate(text []byte) (Rate, bool) {
	count, rest, ok := cutScientific(text)
	if !ok {
		return Rate{}, false
	}
	period, ok := parseCanonicalRatePeriod(rest)
	if !ok {
		if len(rest) >= maxLenientLength || mayHaveThousandsSeparator(text[:len(text)-len(rest)]) {
			return Rate{}, false
		}
		zeros, suffix := cutMultiplier(rest)
		count.exponent += int64(zeros)
		period, ok = parseLenientRatePeriod(skipSpaces(suffix))
		if !ok {
			return Rate{}, false
		}
	}
	num, den, ok := count.toFraction(math.MaxInt64 / int64(period))
	if !ok {
		return Rate{}, false
	}
	return Rate{Count: num, Period: den * int64(period)}, true
}

// decimal is the number mantissa·10^exponent. The mantissa has at most maxDigits digits.
type decimal struct{ mantissa, exponent int64 }

// cutScientific reads the positive number that b begins with, such as 1.5, .5 or 1.5E-05.
func cutScientific(b []byte) (d decimal, rest []byte, ok bool) {
	mantissa, kept, n := accumulateDigits(0, b)
	d = decimal{mantissa, int64(n - kept)}
	rest = b[n:]
	if len(rest) > 1 && rest[0] == '.' && isDigit(rest[1]) {
		d.mantissa, kept, n = accumulateDigits(mantissa, rest[1:])
		d.exponent -= int64(kept)
		rest = rest[1+n:]
	}
	exponent, rest, ok := CutExponent(rest)
	d.exponent += exponent
	return d, rest, ok && d.mantissa > 0
}

// CutExponent reads the decimal exponent that b begins with, such as E7 or e+06, or 0 if there is none. It keeps the
// first 18 significant digits, which is more than any number has places. ok is false if the exponent has no digits.
func CutExponent(b []byte) (exponent int64, rest []byte, ok bool) {
	if len(b) < 2 || b[0]|0x20 != 'e' {
		return 0, b, true
	}
	sign := b[1]
	rest = b[1:]
	if sign == '+' || sign == '-' {
		rest = b[2:]
	}
	exponent, _, n := accumulateDigits(0, rest)
	if sign == '-' {
		exponent = -exponent
	}
	return exponent, rest[n:], n > 0
}

// accumulateDigits appends the leading digits of b to the decimal number v, and drops the rest once v has maxDigits
// digits. It returns the new number, the count of digits appended, and the count of digits read.
func accumulateDigits(v int64, b []byte) (result int64, kept, n int) {
	for kept < len(b) && isDigit(b[kept]) && v < 1e17 {
		v = v*10 + int64(b[kept]-'0')
		kept++
	}
	n = kept
	for n < len(b) && isDigit(b[n]) {
		n++
	}
	return v, kept, n
}

// toFraction returns the fraction with the smallest denominator within tolerance of d. If that fraction exceeds
// MaxUnits or maxDen, the result is the nearest one that does not, provided that it is within boundedTolerance.
func (d decimal) toFraction(maxDen int64) (num, den int64, ok bool) {
	for d.exponent > 0 && d.mantissa < 1e17 {
		d.mantissa *= 10
		d.exponent--
	}
	decimals := -d.exponent
	if decimals < 0 || decimals > 2*maxDigits { // out of range: d is at least 10^18, or below 10^−18
		return 0, 0, false
	}
	p := d.mantissa
	q := powersOfTen[min(decimals, maxDigits)]
	if p/q >= tolerance/2 { // d is so large that rounding it to the nearest integer stays within tolerance
		num = min((p+q/2)/q, MaxUnits)
		return num, 1, p-num*q <= p/boundedTolerance
	}
	infinity := fraction{num: 1, den: 0, residual: mul(q, powersOfTen[max(decimals-maxDigits, 0)])}
	if infinity.residual.greaterThan(mul(p, 1e18)) { // d is below 10^−18, so a continued fraction term could overflow
		return 0, 0, false
	}
	floor := fraction{num: p / q, den: 1, residual: uint128{lo: uint64(p % q)}}
	f, ok := simplestFraction(p, infinity, floor, maxDen)
	return f.num, f.den, ok
}

// fraction approximates a number p/q. The residual is |num·q − den·p|, so the relative error is residual/(den·p).
type fraction struct {
	num, den int64
	residual uint128
}

// isWithinTolerance reports whether the relative error of f is at most 1/parts.
func (f fraction) isWithinTolerance(p, parts int64) bool {
	allowed, _ := mul(f.den, p).div(parts)
	return !f.residual.greaterThan(allowed)
}

// semiconvergent returns the n-th semiconvergent after the convergents f and next.
func (f fraction) semiconvergent(next fraction, n int64) fraction {
	return fraction{f.num + n*next.num, f.den + n*next.den, f.residual.minus(mul(n, int64(next.residual.lo)))}
}

// simplestFraction returns the fraction with the smallest denominator that is within tolerance of p/q; see
// toFraction. It continues the continued fraction expansion from two successive convergents.
//
// The simplest fraction in any interval around a number is a convergent or a semiconvergent, and the expansion
// yields these by increasing denominator. The residuals are the remainders of Euclid's algorithm, so only the first
// can exceed p.
func simplestFraction(p int64, previous, current fraction, maxDen int64) (fraction, bool) {
	if current.isWithinTolerance(p, tolerance) {
		return current, true
	}
	for {
		quotient, remainder := bits.Div64(previous.residual.hi, previous.residual.lo, current.residual.lo)
		term := int64(quotient)
		steps := min(term, (maxDen-previous.den)/current.den)
		den := previous.den + steps*current.den
		if steps < term || !mul(int64(remainder), tolerance).greaterThan(mul(den, p)) {
			return chooseSemiconvergent(p, previous, current, steps)
		}
		next := fraction{previous.num + term*current.num, den, uint128{lo: remainder}}
		previous = current
		current = next
	}
}

// chooseSemiconvergent tries the semiconvergents numbered up to steps, and returns the first that is within
// tolerance. If none is, the denominator has reached its bound, and nearerFraction chooses between the last
// semiconvergent and the current convergent.
func chooseSemiconvergent(p int64, previous, current fraction, steps int64) (fraction, bool) {
	last := previous.semiconvergent(current, steps)
	if !last.isWithinTolerance(p, tolerance) {
		return nearerFraction(p, current, last)
	}
	isWithin := func(n int) bool { return previous.semiconvergent(current, int64(n)).isWithinTolerance(p, tolerance) }
	if !isWithin(int(steps - 1)) { // fast path: if the input is a rounded quotient, the result is a convergent, so skip the search
		return last, true
	}
	return previous.semiconvergent(current, int64(sort.Search(int(steps), isWithin))), true
}

// nearerFraction returns whichever of two fractions is closer to p/q. They are the closest fractions on either side
// of p/q that fit in a Rate. A tie goes to the convergent.
func nearerFraction(p int64, convergent, semiconvergent fraction) (fraction, bool) {
	if !semiconvergent.isWithinTolerance(p, boundedTolerance) {
		return convergent, convergent.isWithinTolerance(p, boundedTolerance)
	}
	if convergent.num == 0 { // the only case in which a residual can exceed 64 bits
		return semiconvergent, true
	}
	convergentError := mul(int64(convergent.residual.lo), semiconvergent.den)
	semiconvergentError := mul(int64(semiconvergent.residual.lo), convergent.den)
	if convergentError.greaterThan(semiconvergentError) {
		return semiconvergent, true
	}
	return convergent, true
}
