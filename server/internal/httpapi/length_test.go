package httpapi

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestACostFromAHeaderIsChargedOrReported(t *testing.T) {
	const length = "X-Forwarded-Content-Length"
	for _, c := range []struct {
		header, method string
		fields         []string
		cost           int
		cause          string
	}{
		{"Content-Length", "POST", []string{length, "700"}, 700, ""},
		{"content-length", "PUT", []string{length, "700"}, 700, ""},
		{"Content-Length", "POST", []string{length, "0"}, 1, ""},
		{"Content-Length", "GET", []string{length, "0"}, 1, ""},
		{"Content-Length", "GET", nil, 1, "no_content_length"},
		{"Content-Length", "DELETE", nil, 1, "no_content_length"},
		{"Content-Length", "POST", []string{"Content-Length", "700"}, 700, ""},
		{"Content-Length", "POST", []string{"Content-Length", "700", length, "1"}, 700, ""},
		{"Content-Length", "POST", nil, 1, "no_content_length"},
		{"Content-Length", "", nil, 1, "no_content_length"},
		{"Content-Length", "PATCH", []string{length, ""}, 1, "no_content_length"},
		{"Content-Length", "POST", []string{"Content-Length", "0"}, 1, "no_content_length"},
		{"Content-Length", "GET", []string{length, "-"}, 1, "no_content_length"},
		{"X-Cost", "POST", []string{"X-Cost", "7", length, "700"}, 7, ""},
		{"X-Cost", "POST", nil, 1, "no_cost"},
		{"X-Cost", "POST", []string{"X-Cost", ""}, 1, "no_cost"},
	} {
		h := withRules(t, newHandler(t), "rules: [{cost: 'header:"+c.header+"', limit: sliding-log 10000 1h}]")
		fields := append([]string{"X-Forwarded-For", "192.0.2.1", "X-Forwarded-Method", c.method}, c.fields...)
		var told string
		cause := causesOf(t, h, func() { told = h.ask("GET /check403", fields...).Header().Get("RateLimit") }) // it asks twice
		if want := fmt.Sprintf(";r=%d;", 10000-2*c.cost); cause != c.cause || !strings.Contains(told, want) {
			t.Errorf("%s, %s %q: %s and the cause %q, want %s and %q", c.header, c.method, c.fields, told, cause, want, c.cause)
		}
	}
}

func TestABodyInChunksIsMeasuredOnceForAllRules(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: a, cost: 'header:Content-Length', limit: sliding-log 1000 1h}
- {name: b, cost: 'header:Content-Length', limit: sliding-log 2000 1h}`)
	r, w := httptest.NewRequest("GET", "/check", strings.NewReader(strings.Repeat("x", 700))), httptest.NewRecorder()
	r.ContentLength = -1
	r.Header.Set("X-Forwarded-Content-Length", "1")
	h.ServeHTTP(w, r)
	if told := w.Header().Get("RateLimit"); !strings.Contains(told, `"a";r=300;`) || !strings.Contains(told, `"b";r=1300;`) {
		t.Errorf("RateLimit: %s", told)
	}
}
