package command

import (
	"bytes"
)

// MatchFold is globMatch with the pattern in any case. s must be in lower case.
func MatchFold(pattern []byte, s string) bool {
	ok, _ := globMatch(bytes.ToLower(pattern), []byte(s))
	return ok
}

// Match is globMatch for a text and a pattern of limited length.
func Match(pattern, text []byte) bool {
	ok, _ := globMatch(pattern, text)
	return ok
}

// globMatch reports whether s matches the pattern: * is any number of bytes, ? any one byte, [abc], [a-z] and
// [^a] one of a class, and a backslash means the next byte itself. It compares bytes and does not know any
// encoding.
//
// After a mismatch, only the last star is tried again with more bytes, because an earlier one cannot help. So
// the work, in bytes of the pattern, is at most 2·len(pattern)·(len(s)+1). A client can make that a lot.
func globMatch(pattern, s []byte) (ok bool, work int) {
	p, i := 0, 0
	star, from := -1, 0 // pattern after the last star, and the position in s at that time
	for i < len(s) {
		work++
		if p < len(pattern) {
			if pattern[p] == '*' {
				p++
				if p == len(pattern) {
					return true, work
				}
				star, from = p, i
				continue
			}
			next, ok := globMatchByte(pattern, p, s[i])
			work += next - p
			if ok {
				p = next
				i++
				continue
			}
		}
		if star < 0 {
			return false, work
		}
		from++
		p, i = star, from
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
		work++
	}
	return p == len(pattern), work
}

// globMatchByte matches one byte against the element of the pattern at p, which is not a star. It returns where the
// next element begins.
func globMatchByte(pattern []byte, p int, b byte) (next int, ok bool) {
	switch pattern[p] {
	case '?':
		return p + 1, true
	case '[':
		return globMatchClass(pattern, p+1, b)
	case '\\':
		if p+1 < len(pattern) {
			p++
		}
	}
	return p + 1, pattern[p] == b
}

// globMatchClass matches b against the class whose members begin at p. A class that is not closed ends with the
// pattern.
func globMatchClass(pattern []byte, p int, b byte) (next int, ok bool) {
	not := p < len(pattern) && pattern[p] == '^'
	if not {
		p++
	}
	for ; p < len(pattern) && pattern[p] != ']'; p++ {
		switch {
		case pattern[p] == '\\' && p+1 < len(pattern):
			p++
			ok = ok || pattern[p] == b
		case p+2 < len(pattern) && pattern[p+1] == '-':
			low, high := pattern[p], pattern[p+2]
			if low > high {
				low, high = high, low
			}
			ok = ok || (low <= b && b <= high)
			p += 2
		default:
			ok = ok || pattern[p] == b
		}
	}
	if p < len(pattern) {
		p++ // the bracket
	}
	return p, ok != not
}

// MaxPattern limits a pattern, or several in one command together, in bytes: as long as the longest key.
const MaxPattern = 4096
