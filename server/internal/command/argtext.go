package command

import (
	"strings"
)

// lowerByte returns b in lower case if it is an ASCII letter, else b.
func lowerByte(b byte) byte {
	if 'A' <= b && b <= 'Z' {
		return b + ('a' - 'A')
	}
	return b
}

// EqualFold reports whether arg equals word, ignoring case. word must consist of ASCII letters.
func EqualFold(arg []byte, word string) bool {
	return len(arg) == len(word) && strings.EqualFold(string(arg), word)
}

// ParseNumber parses a decimal number from 0 to max, without a sign or leading zeros.
func ParseNumber(arg []byte, max uint64) (n uint64, ok bool) {
	if len(arg) == 0 || (len(arg) > 1 && arg[0] == '0') {
		return 0, false
	}
	for _, b := range arg {
		d := uint64(b - '0')
		if d > 9 || d > max || n > (max-d)/10 {
			return 0, false
		}
		n = n*10 + d
	}
	return n, true
}
