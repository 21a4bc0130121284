package policy

import (
	"strings"
	"testing"
)

func TestQuoteNeverBreaksALineAndIsCut(t *testing.T) {
	cases := []struct{ arg, want string }{
		{"", "''"},
		{"5/x", "'5/x'"},
		{"a'b\\c", `'a\'b\\c'`},
		{"a\r\n+OK\r\n", `'a\r\n+OK\r\n'`},
		{"\t\x00\x7f\xff ~", `'\t\x00\x7f\xff ~'`},
		{"café 東京", "'café 東京'"},
		{"\u202e\u0085\u2028", `'\xe2\x80\xae\xc2\x85\xe2\x80\xa8'`},
		{"\u00a0\u200b\u2066", `'\xc2\xa0\xe2\x80\x8b\xe2\x81\xa6'`},
		{"\xc3é\xa9", `'\xc3é\xa9'`},
		{strings.Repeat("a", 63) + "é", "'" + strings.Repeat("a", 63) + "'..."},
		{strings.Repeat("a", 64), "'" + strings.Repeat("a", 64) + "'"},
		{strings.Repeat("a", 65), "'" + strings.Repeat("a", 64) + "'..."},
		{strings.Repeat("a", 61) + "\x01", "'" + strings.Repeat("a", 61) + "'..."},
		{strings.Repeat("a", 60) + "\x01", "'" + strings.Repeat("a", 60) + `\x01'`},
		{strings.Repeat("a", 61) + "\x01b", "'" + strings.Repeat("a", 61) + "'..."},
		{strings.Repeat("a", 1<<20), "'" + strings.Repeat("a", 64) + "'..."},
	}
	for _, c := range cases {
		if got := Quote([]byte(c.arg)); got != c.want {
			t.Errorf("Quote(%.80q) = %s, want %s", c.arg, got, c.want)
		}
	}
	for c := range 256 {
		q := Quote([]byte{byte(c)})
		if strings.ContainsFunc(q, func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("byte %d is quoted as %q, with a byte that is not printable", c, q)
		}
	}
}
