package input

import (
	"bytes"
)

// MatchGlobFold reports whether s matches a glob pattern, ignoring the pattern's case. s must be in lower case.
func MatchGlobFold(pattern []byte, s string) bool {
	ok, _ := MatchGlobCounting(bytes.ToLower(pattern), []byte(s))
	return ok
}

// MatchGlob reports whether text matches a glob pattern: * is any number of bytes, ? any one byte, [abc], [a-z] and
// [^a] one of a class, and a backslash escapes the next byte. It compares bytes and does not know any encoding.
// The caller should bound both lengths: see MatchGlobCounting for the cost.
func MatchGlob(pattern, text []byte) bool {
	ok, _ := MatchGlobCounting(pattern, text)
	return ok
}

// MatchGlobCounting is like MatchGlob, and also returns the work that it has done.
//
// After a mismatch, only the last star is tried again with more bytes, because an earlier one cannot help. So the
// work, in pattern bytes read, is at most 2·len(pattern)·(len(s)+1). A client can choose inputs that make this
// large.
func MatchGlobCounting(pattern, s []byte) (ok bool, work int) {
	p, i := 0, 0
	star, from := -1, 0 // backtracking point: the positions in pattern and s after the last star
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
		p++ // skip the closing bracket
	}
	return p, ok != not
}

// MaxPattern is the maximum total length of the patterns in one command, in bytes. It equals the maximum key
// length.
const MaxPattern = 4096
