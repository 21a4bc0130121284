package caller

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Cookies yields the name and the value of each cookie in the lines of a Cookie header. Unlike net/http it accepts
// any bytes in a value, because browsers send JSON and UTF-8, and backends accept them. Values keep their quotes.
func Cookies(lines []string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, line := range lines {
			for line != "" {
				var pair string
				pair, line = cutAtByte(line, ';')
				name, value := cutAtByte(pair, '=')
				if !yield(trimSpace(name), trimSpace(value)) {
					return
				}
			}
		}
	}
}

// cutAtByte is a faster strings.Cut for a separator of one byte.
func cutAtByte(s string, separator byte) (before, after string) {
	if i := strings.IndexByte(s, separator); i >= 0 {
		return s[:i], s[i+1:]
	}
	return s, ""
}

// trimSpace removes white space in UTF-8 and in Latin-1, as backends in Python do.
func trimSpace(s string) string {
	if s != "" && s[0] == ' ' { // the usual separator is "; "
		s = s[1:]
	}
	if s == "" || (isVisibleASCII(s[0]) && isVisibleASCII(s[len(s)-1])) {
		return s
	}
	for s != "" {
		first, firstSize := utf8.DecodeRuneInString(s)
		last, lastSize := utf8.DecodeLastRuneInString(s)
		switch {
		case unicode.IsSpace(first), firstSize == 1 && unicode.IsSpace(rune(s[0])):
			s = s[firstSize:]
		case unicode.IsSpace(last), lastSize == 1 && unicode.IsSpace(rune(s[len(s)-1])):
			s = s[:len(s)-lastSize]
		default:
			return s
		}
	}
	return s
}

func isVisibleASCII(c byte) bool { return c > ' ' && c < utf8.RuneSelf }

// Unquote removes the quotes around a cookie's value, if it has them.
func Unquote(sent string) (value string, quoted bool) {
	if len(sent) > 1 && sent[0] == '"' && sent[len(sent)-1] == '"' {
		return sent[1 : len(sent)-1], true
	}
	return sent, false
}
