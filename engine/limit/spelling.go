package limit

import (
	"bytes"
	"math/bits"
)

// This file reads the spellings of rates and durations that people bring from other tools. ParseRate and ParsePeriod
// come here only after the canonical form has failed to parse. Nothing here allocates.

// maxSpelling is the longest text that is read, bytes.
const maxSpelling = 64

// ParseDuration reads numbers with units, from the longest unit to the shortest: 1d, 1h30m, 1.5h, "2 Days". It returns
// ns from 0 to 2^63−1 and never rounds. It is false for ambiguous text: 1M (minute or month), 3.600s. It does not
// allocate.
func ParseDuration(b []byte) (int64, bool) {
	if len(b) > maxSpelling {
		return 0, false
	}
	sum, previous := uint64(0), uint64(1<<63)
	for {
		n, scale, rest, ok := cutDecimal(b)
		word, rest := cutWord(skipSpaces(rest))
		unit, _ := timeUnit(word)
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

// spelledPeriod reads a duration, or a unit alone. The result is whole milliseconds above 0, so that PeriodString has a
// canonical form for it.
func spelledPeriod(b []byte) (uint64, bool) {
	ns, plural := timeUnit(b)
	if plural { // its number was taken for the previous argument, as in BAN 5 10 minutes
		return 0, false
	}
	if d, ok := ParseDuration(b); ok {
		ns = uint64(d)
	}
	return ns, ns > 0 && ns%millisecond == 0
}

// spelledRate reads "100 per minute", 10r/s, 1k/s, "5 requests / 1h30m", 50rps.
func spelledRate(b []byte) (Rate, bool) {
	count, scale, rest, ok := cutDecimal(b)
	if !ok || len(b) > maxSpelling {
		return Rate{}, false
	}
	zeros, rest := cutMultiplier(rest)
	for ; zeros > 0 && count <= MaxUnits; zeros-- {
		if scale > 1 {
			scale /= 10 // 1.5k/s is the pair 1500/s
		} else {
			count *= 10
		}
	}
	period, ok := ratePeriod(skipSpaces(rest))
	hi, period := bits.Mul64(period, scale)
	if !ok || count == 0 || count > MaxUnits || hi != 0 || period > 1<<63-1 {
		return Rate{}, false
	}
	return Rate{int64(count), int64(period)}, true
}

// cutMultiplier reads the k or M that b may begin with, as a number of zeros.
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

// ratePeriod reads what follows the count of a rate.
func ratePeriod(b []byte) (uint64, bool) {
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
	if ns, plural := timeUnit(rest); plural {
		return ns, ns >= millisecond
	}
	return spelledPeriod(rest)
}

// timeUnit returns the length of a unit in ns, or 0.
func timeUnit(word []byte) (ns uint64, plural bool) {
	if string(word) == "M" { // a month in many tools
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
	names  []string // these take a plural s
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

// cutDecimal reads the number n/scale that b begins with: n is at most MaxUnits, and there are up to nine decimals. It
// is false for a number that looksGrouped.
func cutDecimal(b []byte) (n, scale uint64, rest []byte, ok bool) {
	n, whole := digits(b, MaxUnits)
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
	return n, scale, rest, scale > 1 && !looksGrouped(b[:len(b)-len(rest)])
}

// looksGrouped reports whether a valid number is like 1.000, whose point separates thousands in many countries.
func looksGrouped(number []byte) bool {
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

// isOneOf reports whether b is one of the ASCII words, in any case.
func isOneOf(b []byte, words ...string) bool {
	for _, w := range words {
		if len(b) == len(w) && bytes.EqualFold(b, []byte(w)) {
			return true
		}
	}
	return false
}
