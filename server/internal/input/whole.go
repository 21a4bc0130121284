package input

import "github.com/stint-dev/stint/engine/limit"

// This file parses the numeric arguments of a rate limit check. Python prints 10 / 2 as 5.0, so digits may be
// followed by exactly ".0". More zeros are an error, because 10.000 is ten thousand in many countries.

// Units reads a capacity, limit or cost without allocating.
func Units(word []byte) (int64, bool) { return limit.ParseUnits(trimPointZero(word)) }

// Period parses a period into nanoseconds, without allocating.
func Period(word []byte) (int64, bool) { return limit.ParsePeriod(trimPointZero(word)) }

// trimPointZero removes a trailing ".0" that follows a digit. This is safe for periods, because only plain numbers
// end in a digit.
func trimPointZero(word []byte) []byte {
	n := len(word) - 2
	if n > 0 && string(word[n:]) == ".0" && word[n-1]-'0' <= 9 {
		return word[:n]
	}
	return word
}
