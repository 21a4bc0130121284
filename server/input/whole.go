package input

import (
	"bytes"
	"errors"

	"github.com/stint-dev/stint/engine/limit"
)

// This file parses the numeric arguments of a rate limit check, which clients often hold as floating-point numbers.
// Python prints five as 5.0, Java ten million as 1.0E7, and Go a million as 1e+06. So digits may be followed by
// exactly ".0", or have any fraction and an exponent if the value is exactly whole. Without an exponent, more zeros
// are an error, because 10.000 is ten thousand in many countries. Nothing here allocates.

// maxFloatLength is the maximum length of a number with an exponent, in bytes. A float64 needs 24.
const maxFloatLength = 64

// Units reads a capacity, limit or cost.
func Units(word []byte) (int64, bool) {
	if !startsWithDigit(word) { // usually an option, as in LIMIT api alice PEEK
		return 0, false
	}
	var n int64
	for _, c := range word { // limit.ParseUnits, without the call
		n = 10*n + int64(c-'0')
		if !isDigit(c) || n > limit.MaxUnits {
			return parseFloatUnits(word)
		}
	}
	return n, true
}

// parseFloatUnits reads a whole number that ends in ".0" or has an exponent.
func parseFloatUnits(word []byte) (int64, bool) {
	if point := len(word) - len(".0"); point > 0 && string(word[point:]) == ".0" {
		return limit.ParseUnits(word[:point])
	}
	if len(word) > maxFloatLength || !bytes.ContainsAny(word, "eE") {
		return 0, false
	}
	n, err := ParseWhole(word)
	return n, err == nil
}

// Period parses a period into nanoseconds. A number without a unit means seconds, and is read like Units.
func Period(word []byte) (int64, bool) {
	const second = 1_000_000_000
	if len(word) == 0 || !isDigit(word[len(word)-1]) {
		return limit.ParsePeriod(word)
	}
	seconds, ok := Units(word)
	if !ok || seconds == 0 || seconds > limit.MaxPeriod/second {
		return 0, false
	}
	return seconds * second, true
}

// Errors of ParseWhole.
var (
	ErrNotNumber = errors.New("not a number")
	ErrFraction  = errors.New("not a whole number")
	ErrTooLarge  = errors.New("number too large")
)

// ParseWhole returns the exact value of an unsigned decimal number, such as 3200, 3200.00 or 3.2e3, if that value is
// whole and at most limit.MaxUnits. The run time is linear in len(number), regardless of the exponent.
func ParseWhole(number []byte) (int64, error) {
	whole, rest := cutDigits(number)
	var fraction []byte
	if len(rest) > 0 && rest[0] == '.' && startsWithDigit(rest[1:]) {
		fraction, rest = cutDigits(rest[1:])
	}
	exponent, rest, ok := limit.CutExponent(rest)
	if len(whole) == 0 || !ok || len(rest) > 0 {
		return 0, ErrNotNumber
	}
	const tooLarge = limit.MaxUnits + 1 // n saturates here
	var n int64
	places := int64(len(whole)) + exponent // how many digits are still to come before the point
	for _, digits := range [...][]byte{whole, fraction} {
		for _, digit := range digits {
			if places > 0 {
				n = min(10*n+int64(digit-'0'), tooLarge)
				places--
			} else if digit != '0' {
				return 0, ErrFraction
			}
		}
	}
	for ; places > 0 && 0 < n && n < tooLarge; places-- {
		n *= 10
	}
	if n >= tooLarge {
		return 0, ErrTooLarge
	}
	return n, nil
}

// cutDigits cuts text after its leading decimal digits.
func cutDigits(text []byte) (digits, rest []byte) {
	n := 0
	for n < len(text) && isDigit(text[n]) {
		n++
	}
	return text[:n], text[n:]
}

func startsWithDigit(text []byte) bool { return len(text) > 0 && isDigit(text[0]) }

func isDigit(c byte) bool { return c-'0' <= 9 }
