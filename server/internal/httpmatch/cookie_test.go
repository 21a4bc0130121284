package httpmatch

import (
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/caller"
)

// pythonCookie is _CookiePattern of http.cookies in Python 3.11.
var pythonCookie = regexp.MustCompile(strings.ReplaceAll(
	`^\s*([KEY]+?)(\s*=\s*("(?:[^\\"]|\\.)*"|\w{3},\s[\w\d\s-]{9,11}\s[\d:]{8}\sGMT|[KEY\[\]]*))?\s*(\s+|;|$)`,
	"KEY", `\w\d!#%&'~_><@,:/$*+\-.^|)(?}{=`+"`"))

// parseLikePython returns the cookie sid. Unlike Python, it accepts attributes in any place.
func parseLikePython(line string) (value string) {
	for {
		m := pythonCookie.FindStringSubmatch(line)
		if m == nil {
			return value
		}
		isFlag := m[1][0] == '$' || slices.Contains([]string{"secure", "httponly", "partitioned"}, strings.ToLower(m[1]))
		if m[2] == "" && !isFlag {
			return ""
		}
		if m[1] == "sid" {
			value = m[3]
		}
		line = line[len(m[0]):]
	}
}

// FuzzCookie checks that a cookie is counted by the value that Python reads.
func FuzzCookie(f *testing.F) {
	for _, line := range []string{
		"sid=a x=1", "x=1,\tsid = a ;y=", `x= sid="a"`, `sid= sid="a"`, `a=b="c\" ;" sid=a [`, "$x sid=a secure", `sid="a;b"`, `sid="aX`, "sid=a b",
		"x=Wed, 09-Jun-21 10:18:14 GMT sid=a", "x=y=Wed, 09 Jun 2021 10:18:14 GMT sid=a", `==1 x=[= "a" sid=a`,
	} {
		f.Add(line)
	}
	f.Fuzz(checkPythonCookie)
}

// Mutated bytes rarely form several cookies, so this test joins the grammar's tokens.
func TestRandomCookiesAreReadAsInPython(t *testing.T) {
	tokens := []string{"sid", "sid=", "sid=a", "x=", "a", "=", " ", " ", "\t", ";", `"`, `"a"`, `\`, "[", ",", "$", "secure", "\xa0", "Wed, 09-Jun-21 10:18:14 GMT"}
	random := rand.New(rand.NewPCG(1, 0))
	for range 20_000 {
		line := ""
		for range 1 + random.IntN(10) {
			line += tokens[random.IntN(len(tokens))]
		}
		checkPythonCookie(t, line)
	}
}

func checkPythonCookie(t *testing.T, line string) {
	if strings.ContainsAny(line, "\n\f\r") { // net/http rejects these
		return
	}
	want := parseLikePython(line)
	if !strings.HasPrefix(want, `"`) && strings.ContainsAny(want, ",[{") {
		want = ""
	}
	if got := readPythonCookie(line, "sid"); got != want {
		t.Errorf("%q is read as %q, but Python reads %q", line, got, want)
	}
	want, _ = caller.Unquote(want)
	counted := want == ""
	r := Request{Header: http.Header{"Cookie": {line}}}
	r.EachCookie("sid", false, func(value string) bool {
		counted = counted || value == want
		return true
	})
	if !counted {
		t.Errorf("%q is not counted as %q", line, want)
	}
}
