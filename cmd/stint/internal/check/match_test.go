package check

import (
	"strings"
	"testing"
)

func FuzzCheckInput(f *testing.F) {
	for _, text := range []string{"GET https://a.example/b?c", "d,a=b%2C", "A: b", " "} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c := checkCommand{Request: text, ClientIP: "::1"}
		if r, _ := c.buildRequest(); r != nil && !strings.HasPrefix(r.Header.Get("X-Forwarded-Uri"), "/") {
			t.Errorf("%q: %+v", text, r)
		}
		if domain, all, err := parseDescriptors([]string{text}); err == nil && (domain == "" || len(all[0]) == 0) {
			t.Errorf("%q: %q, %v", text, domain, all)
		}
	})
}
