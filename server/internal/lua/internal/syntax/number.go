package syntax

import (
	"math"
	"strconv"
	"strings"
)

// ParseNumber parses a number as C's strtod does, allowing surrounding white space. It accepts decimal and
// hexadecimal numbers, inf and nan, and ignores everything after a NUL byte.
func ParseNumber(text []byte) (f float64, ok bool) {
	if f, ok = parseDecimal(text); ok {
		return f, true
	}
	f, rest, ok := ScanNumber(string(text))
	if !ok {
		return 0, false
	}
	rest = strings.TrimLeft(rest, Blanks)
	return f, rest == "" || rest[0] == 0
}

// parseDecimal is the fast path for text of up to 19 bytes that starts with a digit and contains only digits and at
// most one decimal point.
func parseDecimal(text []byte) (f float64, ok bool) {
	if len(text) == 0 || len(text) > 19 {
		return 0, false
	}
	digits, point := uint64(0), 0
	for i, c := range text {
		switch {
		case IsDigit(c):
			digits = digits*10 + uint64(c-'0')
		case c == '.' && point == 0 && i > 0:
			point = i
		default:
			return 0, false
		}
	}
	switch {
	case point == 0:
		return float64(digits), true
	case digits < 1<<53: // dividend and divisor are exact as float64, so the quotient is correctly rounded
		return float64(digits) / math.Pow10(len(text)-1-point), true
	}
	f, err := strconv.ParseFloat(string(text), 64)
	return f, err == nil
}

const Blanks = " \t\n\v\f\r"

// ScanNumber parses the number at the start of text, after any white space, and returns the remaining text.
func ScanNumber(text string) (f float64, rest string, ok bool) {
	text = strings.TrimLeft(text, Blanks)
	n := NumberLength(text)
	if n == 0 {
		return 0, text, false
	}
	digits := text[:n]
	if i := strings.IndexAny(digits, "xX"); i >= 0 {
		f = parseHex(digits[:i-1], digits[i+1:])
	} else if c := digits[n-1] | 0x20; c == 'n' { // "nan" is parsed here, because ParseFloat rejects it with a sign
		f = math.NaN()
		if digits[0] == '-' {
			f = math.Copysign(f, -1)
		}
	} else {
		f, _ = strconv.ParseFloat(digits, 64) // overflow returns ±Inf, as strtod does
	}
	return f, text[n:], true
}

// NumberLength returns the length in bytes of the number at the start of s, or 0 if there is none.
func NumberLength(s string) int {
	i := 0
	if i < len(s) && (s[i] == '+' || s[i] == '-') {
		i++
	}
	word := strings.ToLower(s[i:min(len(s), i+len("infinity"))])
	switch {
	case word == "infinity":
		return i + len(word)
	case strings.HasPrefix(word, "inf"), strings.HasPrefix(word, "nan"):
		return i + 3
	}
	digit, exponent := IsDigit, byte('e')
	if len(word) > 2 && word[:2] == "0x" && (IsHex(word[2]) || (word[2] == '.' && len(word) > 3 && IsHex(word[3]))) {
		i += 2
		digit, exponent = IsHex, 'p'
	}
	begin := i
	for i < len(s) && digit(s[i]) {
		i++
	}
	count := i - begin
	if i < len(s) && s[i] == '.' {
		fraction := i + 1
		for fraction < len(s) && digit(s[fraction]) {
			fraction++
		}
		count += fraction - i - 1
		if count > 0 {
			i = fraction
		}
	}
	if count == 0 {
		return 0
	}
	if i < len(s) && s[i]|0x20 == exponent {
		e := i + 1
		if e < len(s) && (s[e] == '+' || s[e] == '-') {
			e++
		}
		if e < len(s) && IsDigit(s[e]) {
			for e < len(s) && IsDigit(s[e]) {
				e++
			}
			i = e
		}
	}
	return i
}

// parseHex parses hexadecimal digits, with an optional fraction and binary exponent.
func parseHex(sign, digits string) float64 {
	if !strings.ContainsAny(digits, "pP") {
		digits += "p0"
	}
	f, _ := strconv.ParseFloat(sign+"0x"+digits, 64)
	return f
}

func IsDigit(c byte) bool { return c-'0' < 10 }
func IsHex(c byte) bool   { return IsDigit(c) || (c|0x20)-'a' < 6 }

// AppendNumber appends a number as Lua shows it: with 14 digits, as C's %.14g.
func AppendNumber(dst []byte, f float64) []byte {
	if i := int64(f); float64(i) == f && -1e14 < f && f < 1e14 && (i != 0 || !math.Signbit(f)) {
		return strconv.AppendInt(dst, i, 10)
	}
	return AppendFloat(dst, f, 'g', 14)
}

// AppendFloat is like strconv.AppendFloat, but spells NaN and infinity as C does: nan and inf.
func AppendFloat(dst []byte, f float64, form byte, digits int) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		if math.Signbit(f) {
			dst = append(dst, '-')
		}
		if math.IsNaN(f) {
			return append(dst, "nan"...)
		}
		return append(dst, "inf"...)
	}
	return strconv.AppendFloat(dst, f, form, digits, 64)
}

// AppendArgument formats f as an argument of redis.call. Integers up to ±2⁶² are written in full. Other numbers
// use the shortest representation that round-trips.
func AppendArgument(dst []byte, f float64) []byte {
	if i := int64(f); float64(i) == f && math.Abs(f) <= 1<<62 {
		return strconv.AppendInt(dst, i, 10)
	}
	if size := math.Abs(f); size >= 1e-6 && size < 1e17 {
		return strconv.AppendFloat(dst, f, 'f', -1, 64)
	}
	return AppendFloat(dst, f, 'g', -1)
}
