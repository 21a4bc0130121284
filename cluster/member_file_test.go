package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAMembersFileReadsAsPeopleSaveIt(t *testing.T) {
	want := []string{"10.0.0.1:7390", "[::1]:7390", "stint-0.stint-nodes:7390"}
	for _, text := range []string{
		"10.0.0.1:7390\n[::1]:7390\nstint-0.stint-nodes:7390\n",
		"# nodes\r\n\r\n stint-0.stint-nodes:7390 # first\r\n\t10.0.0.1:7390\u00a0\r\n[::1]:7390",
		"# nodes\r10.0.0.1:7390\r[::1]:7390\rstint-0.stint-nodes:7390\r",
		"10.0.0.1:7390, [::1]:7390,stint-0.stint-nodes:7390",
	} {
		if got, err := ParseMembers([]byte(text)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestABadMembersFileNamesItsLine(t *testing.T) {
	var many strings.Builder
	for i := range 10 * maxDeclared {
		fmt.Fprintf(&many, "n%d:7390\n", i)
	}
	for text, want := range map[string]string{
		"":                "no node is listed",
		"# a:1\n":         "no node is listed",
		"a:1\nb\n":        `line 2: "b" is not an address`,
		"a:1\n- b:1\n":    `line 2: "-" is not an address`,
		"a:1\n\"b:1\"\n":  "line 2: ",
		"a:0":             "line 1: ",
		"a:07390":         "line 1: ",
		":7390":           "line 1: ",
		"a\u200b:7390":    `"a\u200b:7390" is not an address`,
		"a:1\n\nb:1\na:1": "line 4: a:1 is listed twice",
		many.String():     "line 65: more than 64",
	} {
		if got, err := ParseMembers([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %q, %v; want %s", text, got, err, want)
		}
	}
}

func FuzzParseMembers(f *testing.F) {
	f.Add("a:1, b:2 # c:3\r\n[::1]:7390\n")
	f.Fuzz(func(t *testing.T, text string) {
		addrs, err := ParseMembers([]byte(text))
		if err != nil {
			return
		}
		if again, err := ParseMembers([]byte(strings.Join(addrs, "\n"))); err != nil || !slices.Equal(again, addrs) || len(addrs) > maxDeclared {
			t.Errorf("%q reads as %q, and that as %q, %v", text, addrs, again, err)
		}
	})
}
