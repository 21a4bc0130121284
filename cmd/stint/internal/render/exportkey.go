package render

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// escapeExportedKey writes a key for an export, in the form that operate.Unescape reads. Programs join exports with their
// customer tables, so text stays as it is, even the spaces and joiners that operate.Escape spells out for people.
func escapeExportedKey(key string) string {
	var b strings.Builder
	for len(key) > 0 {
		r, n := utf8.DecodeRuneInString(key)
		invalid := r == utf8.RuneError && n == 1
		switch {
		case r == '\\':
			b.WriteString(`\\`)
		case invalid, isDisplayControl(r):
			for i := range n {
				fmt.Fprintf(&b, `\x%02x`, key[i])
			}
		default:
			b.WriteString(key[:n])
		}
		key = key[n:]
	}
	return b.String()
}

// isDisplayControl reports whether r can drive a terminal, end a line, or reorder the rest of one. The directional marks
// of Arabic and Hebrew text, such as U+200F, do no more than a letter of those scripts.
func isDisplayControl(r rune) bool {
	embedsOrOverrides, isolates := '\u202a' <= r && r <= '\u202e', '\u2066' <= r && r <= '\u2069'
	return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' || embedsOrOverrides || isolates
}
