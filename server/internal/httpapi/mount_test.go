package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHandlerOnAnotherServer(t *testing.T) {
	const check = `{"checks":[{"policy":"api","key":"k"}]}`
	for _, prefix := range []string{"", "/stint", "/stint/"} {
		h := withRules(t, newHandler(t, "api 1 1/h"), `rules:
- {name: login, match: {path: /login}, key: header:X-Api-Key, limit: fixed-window 1 1h}`)
		host := httptest.NewServer(http.StripPrefix(prefix, h))
		defer host.Close()
		long := strings.Repeat("k", 8*maxHeader) // Serve would refuse it
		for _, c := range []struct {
			path, key, body string
			status          int
		}{
			{"/", "", "", 200},
			{"/limit/api/a%2Fb", "", "", 200},
			{"/limit/api/a/b", "", "", 429},
			{"/limit/api/" + long, "", "", 400},
			{"/check/login", "alice", "", 200},
			{"/check/login", "alice", "", 429},
			{"/check/login", long, "", 200},
			{"/check/login", long, "", 429},
			{"/v1/check", "", strings.Repeat(" ", maxBody) + check, 400},
			{"/v1/check", "", check, 200},
		} {
			r, _ := http.NewRequest("POST", host.URL+strings.TrimSuffix(prefix, "/")+c.path, strings.NewReader(c.body))
			r.Header.Set("X-Api-Key", c.key)
			resp, err := host.Client().Do(r)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != c.status {
				t.Errorf("%.30s below %q: %d, want %d", c.path, prefix, resp.StatusCode, c.status)
			}
		}
	}
}
