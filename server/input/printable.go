package input

import (
	"strconv"
	"strings"
)

// Printable replaces unprintable characters with '?', so that text from a user or an untrusted server can neither
// break a line nor control a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
}
