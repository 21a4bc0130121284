package scripts_test

import (
	"fmt"
	"strings"
	"testing"
)

// The lines are those that Redis 7.0.15 names.
func TestErrorsInStatementsOfSeveralLines(t *testing.T) {
	n := newNode(t)
	for source, line := range map[string]int{
		"x = [[a\nb]]":                       2,
		"x =\n1\n":                           2,
		"x, y = 1,\n2":                       2,
		"local t\nt.a =\n1":                  3,
		"local t\nt.a, t.b = 1,\n2":          3,
		"local t = {}\nt[nil] =\n1":          3,
		"local t = {\n1,\n[nil] =\n2,\n3}":   4,
		"local t\nreturn t[\n1\n]":           4,
		"local t\nreturn t.\na":              3,
		"local t\nreturn t:\nf()":            3,
		"local t = {}\nreturn t:\nf()":       3,
		"local t\nreturn t:f[[a\nb]]":        2,
		"for i = 1,\n{}\ndo\nend":            3,
		"function\nf()\nend":                 1,
		"local t\nfunction t.\nf()\nend":     2,
		"local t\nfunction t.\na.\nf()\nend": 3,
	} {
		if got := n.do(2, "EVAL", source, "0"); !strings.HasPrefix(got, fmt.Sprintf("-ERR user_script:%d: ", line)) {
			t.Errorf("%q: %q, want line %d", source, got, line)
		}
	}
	if got := n.do(2, "EVAL", "return ('a'):\nupper()", "0"); got != "$1\r\nA\r\n" {
		t.Errorf("a line break before a method's name: %q", got)
	}
	if got := n.do(2, "EVAL", "return ('a'):upper\n()", "0"); !strings.Contains(got, "user_script:2: ambiguous syntax") {
		t.Errorf("a line break after a method's name: %q", got)
	}
}
