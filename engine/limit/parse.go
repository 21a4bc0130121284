package limit

import (
	"bytes"
	"math/bits"
)

// Lengths of the units a rate or period may be given in, ns.
const (
	millisecond = 1_000_000
	second      = 1_000 * millisecond
	minute      = 60 * second
	hour        = 60 * minute
	day         = 24 * hour
	week        = 7 * day
)

// Rate is Count units per Period nanoseconds. It is a pair, not a ratio: 2 per 2 s and 1 per 1 s are different
// rates, because a bucket's usage is stored in multiples of 1/Period and is rounded when the pair changes.
//
// Count is 1 to MaxUnits, Period 1 to 2^63−1.
type Rate struct{ Count, Period int64 }

// ParseRate parses a rate of the form `N` (units per second) or `N/P` (units per period), like 100/m or 7/250ms.
// Input that ParseExactRate accepts gives the same result here.
//
// N may also be any positive floating-point number, such as 1.6666666666666667 or 1.5e-05. ParseRate reads 18
// significant digits and picks the simplest fraction within one part in 10^12, so the first example is 5 per 3 s.
// If that fraction does not fit in a Rate, the nearest one that fits is used. Parsing fails if the error would
// exceed 0.1%.
//
// It does not allocate.
func ParseRate(b []byte) (Rate, bool) {
	if r, ok := ParseExactRate(b); ok {
		return r, true
	}
	return parseFloatRate(b)
}

// ParseExactRate reads a rate `N` or `N/P` and never rounds. N may have up to nine decimals; each makes the period
// ten times longer, so 0.1 is 1 per 10 s. P is any period with a unit that ParsePeriod accepts. The forms "100 per
// minute", 10r/s, 50rps, 1k/s and 2M/d are accepted too. It returns false for other input, and if the count or
// period is out of bounds. It does not allocate.
func ParseExactRate(b []byte) (Rate, bool) {
	count, n := parseLeadingDigits(b, MaxUnits)
	if n <= 0 {
		return Rate{}, false
	}
	text, b := b, b[n:]
	scale := uint64(1)
	if len(b) > 0 && b[0] == '.' {
		b = b[1:]
		f := 0
		for ; f < len(b) && isDigit(b[f]); f++ {
			if f == 9 {
				return Rate{}, false
			}
			// count is below 2^53, so multiplying by 10 cannot overflow.
			count = count*10 + uint64(b[f]-'0')
			if count > MaxUnits {
				return Rate{}, false
			}
			scale *= 10
		}
		if f == 0 {
			return Rate{}, false
		}
		b = b[f:]
	}
	period, ok := parseCanonicalRatePeriod(b)
	if !ok {
		return parseLenientRate(text)
	}
	hi, period := bits.Mul64(period, scale)
	if count == 0 || hi != 0 || period > 1<<63-1 {
		return Rate{}, false
	}
	return Rate{int64(count), int64(period)}, true
}

// parseCanonicalRatePeriod parses the text after a rate's count, which is `/P`, or empty for one second.
func parseCanonicalRatePeriod(b []byte) (uint64, bool) {
	if len(b) > 0 && b[0] == '/' {
		return parseCanonicalPeriod(b[1:], 0)
	}
	return second, len(b) == 0
}

// ParsePeriod parses a period or TTL such as 250ms, 30s, 1h, 1d or 1w. A number without a unit means seconds, and a
// unit without a number means one such unit. The forms of ParseDuration are accepted too if they amount to whole
// milliseconds. It returns ns from MinPeriod to MaxPeriod, or false for any other input. It does not allocate.
func ParsePeriod(b []byte) (int64, bool) {
	ns, ok := parseCanonicalPeriod(b, second)
	if !ok {
		ns, ok = parseLenientPeriod(b)
	}
	if !ok || ns < MinPeriod || ns > MaxPeriod {
		return 0, false
	}
	return int64(ns), true
}

// ParseUnits reads a cost, capacity or limit: decimal digits only, 0 to
// MaxUnits. It does not allocate.
func ParseUnits(b []byte) (int64, bool) {
	v, n := parseLeadingDigits(b, MaxUnits)
	if n <= 0 || n != len(b) {
		return 0, false
	}
	return int64(v), true
}

func isDigit(c byte) bool { return c-'0' <= 9 }

// parseLeadingDigits parses the decimal digits at the start of b. n is the number of digits, or -1 if the value
// exceeds max.
func parseLeadingDigits(b []byte, max uint64) (v uint64, n int) {
	for n < len(b) && isDigit(b[n]) {
		d := uint64(b[n] - '0')
		if v > (max-d)/10 {
			return 0, -1
		}
		v = v*10 + d
		n++
	}
	return v, n
}

// parseCanonicalPeriod parses a number followed by ms, s, m, h, d or w, or by sec, second, min, minute, hour, day
// or week. It returns ns, above 0 and below 2^63. A missing number means 1. A missing unit means defaultUnit (ns),
// and is rejected if defaultUnit is 0.
func parseCanonicalPeriod(b []byte, defaultUnit uint64) (uint64, bool) {
	v, n := parseLeadingDigits(b, 1<<63-1)
	if n < 0 {
		return 0, false
	}
	unit := defaultUnit
	switch string(b[n:]) {
	case "":
		if n == 0 {
			return 0, false
		}
	case "ms":
		unit = millisecond
	case "s", "sec", "second":
		unit = second
	case "m", "min", "minute":
		unit = minute
	case "h", "hour":
		unit = hour
	case "d", "day":
		unit = day
	case "w", "week":
		unit = week
	default:
		return 0, false
	}
	if n == 0 {
		v = 1
	}
	hi, ns := bits.Mul64(v, unit)
	if ns == 0 || hi != 0 || ns > 1<<63-1 {
		return 0, false
	}
	return ns, true
}

// The rest of this file leniently parses the notations that other tools use for rates and durations. ParseRate and
// ParsePeriod try them only after the canonical form has failed to parse. Nothing here allocates.

// maxLenientLength is the maximum input length for lenient parsing, in bytes.
const maxLenientLength = 64

// ParseDuration reads numbers with units, from the longest unit to the shortest: 1d, 1h30m, 1.5h, "2 Days". It
// returns ns from 0 to 2^63−1 and never rounds. It returns false for ambiguous text: 1M (minute or month),
// 3.600s. It does not allocate.
func ParseDuration(b []byte) (int64, bool) {
	if len(b) > maxLenientLength {
		return 0, false
	}
	sum, previous := uint64(0), uint64(1<<63)
	for {
		n, scale, rest, ok := cutDecimal(b)
		word, rest := cutWord(skipSpaces(rest))
		unit, _ := parseTimeUnit(word)
		if !ok || unit == 0 || unit >= previous {
			return 0, false
		}
		hi, lo := bits.Mul64(n, unit)
		if hi >= scale {
			return 0, false
		}
		ns, fraction := bits.Div64(hi, lo, scale)
		if fraction != 0 || ns > 1<<63-1-sum {
			return 0, false
		}
		sum += ns
		if len(rest) == 0 {
			return int64(sum), true
		}
		b, previous = skipSpaces(rest), unit
	}
}

// parseLenientPeriod parses a duration or a bare unit. It accepts only positive whole milliseconds, so that
// PeriodString can format the result in canonical form.
func parseLenientPeriod(b []byte) (uint64, bool) {
	ns, plural := parseTimeUnit(b)
	if plural { // reject a plural unit without a number: the duration was probably split, as in BAN 5 10 minutes
		return 0, false
	}
	if d, ok := ParseDuration(b); ok {
		ns = uint64(d)
	}
	return ns, ns > 0 && ns%millisecond == 0
}

// parseLenientRate reads "100 per minute", 10r/s, 1k/s, "5 requests / 1h30m", 50rps.
func parseLenientRate(b []byte) (Rate, bool) {
	count, scale, rest, ok := cutDecimal(b)
	if !ok || len(b) > maxLenientLength {
		return Rate{}, false
	}
	zeros, rest := cutMultiplier(rest)
	for ; zeros > 0 && count <= MaxUnits; zeros-- {
		if scale > 1 {
			scale /= 10 // so 1.5k/s becomes 1500 per 1 s, not 15000 per 10 s
		} else {
			count *= 10
		}
	}
	period, ok := parseLenientRatePeriod(skipSpaces(rest))
	hi, period := bits.Mul64(period, scale)
	if !ok || count == 0 || count > MaxUnits || hi != 0 || period > 1<<63-1 {
		return Rate{}, false
	}
	return Rate{int64(count), int64(period)}, true
}

// cutMultiplier removes a leading k or M from b, and returns its power of ten (3 or 6), or 0 if there is none.
func cutMultiplier(b []byte) (zeros int, rest []byte) {
	if len(b) > 0 {
		switch b[0] {
		case 'k', 'K':
			return 3, b[1:]
		case 'M': // not m, which is also milli and minute
			return 6, b[1:]
		}
	}
	return 0, b
}

// parseLenientRatePeriod parses the text after a rate's count, such as "rps" or "requests per minute", and returns
// the period in ns.
func parseLenientRatePeriod(b []byte) (uint64, bool) {
	switch {
	case isOneOf(b, "rps", "qps"):
		return second, true
	case isOneOf(b, "rpm", "qpm"):
		return minute, true
	}
	word, rest := cutWord(b)
	if isOneOf(word, "r", "req", "reqs", "request", "requests") {
		word, rest = cutWord(skipSpaces(rest))
	}
	switch {
	case isOneOf(word, "per"):
	case len(word) == 0 && len(rest) > 0 && rest[0] == '/':
		rest = rest[1:]
	default:
		return 0, false
	}
	rest = skipSpaces(rest)
	if ns, plural := parseTimeUnit(rest); plural {
		return ns, ns >= millisecond
	}
	return parseLenientPeriod(rest)
}

// parseTimeUnit returns the length of a unit in ns, or 0.
func parseTimeUnit(word []byte) (ns uint64, plural bool) {
	if string(word) == "M" { // ambiguous: M means month in many tools
		return 0, false
	}
	for _, u := range timeUnits {
		if isOneOf(word, u.symbol) || isOneOf(word, u.names...) {
			return u.ns, false
		}
		if last := len(word) - 1; last > 0 && word[last]|0x20 == 's' && isOneOf(word[:last], u.names...) {
			return u.ns, true
		}
	}
	return 0, false
}

var timeUnits = []struct {
	ns     uint64
	symbol string
	names  []string // long forms, also accepted with a plural s
}{
	{second, "s", []string{"sec", "second"}},
	{minute, "m", []string{"min", "minute"}},
	{hour, "h", []string{"hr", "hour"}},
	{day, "d", []string{"day"}},
	{week, "w", []string{"wk", "week"}},
	{millisecond, "ms", []string{"msec", "millisecond"}},
	{1000, "us", []string{"usec", "microsecond"}},
	{1, "ns", []string{"nsec", "nanosecond"}},
}

// cutDecimal parses the decimal number at the start of b as n/scale, with n at most MaxUnits and up to nine
// decimals. It rejects an ambiguous number such as 1.000; see mayHaveThousandsSeparator.
func cutDecimal(b []byte) (n, scale uint64, rest []byte, ok bool) {
	n, whole := parseLeadingDigits(b, MaxUnits)
	if whole <= 0 {
		return 0, 0, nil, false
	}
	scale, rest = 1, b[whole:]
	if len(rest) == 0 || rest[0] != '.' {
		return n, scale, rest, true
	}
	for rest = rest[1:]; len(rest) > 0 && isDigit(rest[0]); rest = rest[1:] {
		n, scale = n*10+uint64(rest[0]-'0'), scale*10
		if n > MaxUnits || scale > 1e9 {
			return 0, 0, nil, false
		}
	}
	return n, scale, rest, scale > 1 && !mayHaveThousandsSeparator(b[:len(b)-len(rest)])
}

// mayHaveThousandsSeparator reports whether the point in a valid number could be a thousands separator, as in
// 1.000.
func mayHaveThousandsSeparator(number []byte) bool {
	point := len(number) - len(".000")
	return point >= 1 && point <= 3 && number[point] == '.' && number[0] != '0' && !bytes.ContainsAny(number, "eE")
}

// cutWord cuts b after its leading ASCII letters.
func cutWord(b []byte) (word, rest []byte) {
	n := 0
	for n < len(b) && b[n]|0x20-'a' < 26 {
		n++
	}
	return b[:n], b[n:]
}

func skipSpaces(b []byte) []byte { return bytes.TrimLeft(b, " ") }

// isOneOf reports whether b equals one of the ASCII words, ignoring case.
func isOneOf(b []byte, words ...string) bool {
	for _, w := range words {
		if len(b) == len(w) && bytes.EqualFold(b, []byte(w)) {
			return true
		}
	}
	return false
}
