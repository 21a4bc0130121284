package caller

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// Each encoding of a value has the same canonical form, and what an encoder writes is its own plain form.
func FuzzCookieEscapes(f *testing.F) {
	for _, value := range []string{"s:a+b c", "a-b.c_d", `{"id":7}`, "%", "%4", `\`, `\14`, `\777`, "ü\x00"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		var percent, octal string
		for _, c := range []byte(value) {
			percent += fmt.Sprintf("%%%02x", c)
			octal += fmt.Sprintf(`\%03o`, c)
		}
		encoded := url.QueryEscape(value)
		spellings := []string{percent, strings.ToUpper(percent), octal, encoded}
		if !strings.ContainsAny(value, `%\`) {
			spellings = append(spellings, value)
		}
		for _, spelling := range spellings {
			if got := string(AppendCookie(nil, spelling)); got != strings.ReplaceAll(value, " ", "+") {
				t.Errorf("%q, a spelling of %q, becomes %q", spelling, value, got)
			}
		}
		if got := string(AppendPlainCookie(nil, encoded, true)); got != encoded {
			t.Errorf("the plain form of %q is %q", encoded, got)
		}
		strict := strings.NewReplacer("-", "%2D", ".", "%2E", "_", "%5F").Replace(encoded)
		if got := string(AppendPlainCookie(nil, strict, true)); got != strict {
			t.Errorf("the plain form of %q is %q", strict, got)
		}
		if got := AppendCookie(nil, value); (len(got) == 0) != (value == "") {
			t.Errorf("%q becomes %q", value, got)
		}
	})
}
