package render

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// escapeExportedKey escapes a key for a usage export, in a form that operate.Unescape reads. It escapes less than
// operate.Escape, and keeps Unicode spaces and joiners, because programs match exported keys against their customer
// tables.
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

// isDisplayControl reports whether r can control a terminal, end a line, or reorder the rest of a line. Directional
// marks such as U+200F do not count, because they affect the order no more than an Arabic or Hebrew letter does.
func isDisplayControl(r rune) bool {
	embedsOrOverrides, isolates := '\u202a' <= r && r <= '\u202e', '\u2066' <= r && r <= '\u2069'
	return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' || embedsOrOverrides || isolates
}
