// Package format writes what several packages show: counts for people, and JSON strings and header fields for hot
// paths. The latter match encoding/json and net/http, without their copies and allocations.
package format

import "strconv"

// Number formats n with thousands separators, as in 24,180.
func Number(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Count formats n with the words that agree with it, as in "1 element" or "2 elements".
func Count(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return Number(n) + " " + many
}
