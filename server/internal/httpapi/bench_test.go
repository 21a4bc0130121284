package httpapi

import (
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
)

// usualRequests are the requests whose cost matters most.
var usualRequests = []struct {
	name, path string
	denied     bool
}{
	{"check403", "/check403", false},
	{"check403-denied", "/check403", true},
	{"check-denied", "/check", true},
	{"limit", "/limit/api/", false},
	{"limit-denied", "/limit/api/", true},
}

// newSender returns a function that serves one request with the header fields that nginx sends. Successive calls
// rotate through the given number of keys, which already exist.
func newSender(t testing.TB, path string, denied bool, keys int) (send func()) {
	limit := "1000000000 1000000000/h"
	if denied {
		limit = "1 1/h"
	}
	h := withRules(t, newHandler(t, "api "+limit), "rules: [{name: key, key: header:X-Api-Key, limit: token-bucket "+limit+"}]")
	r := httptest.NewRequest("GET", "http://127.0.0.1:6380"+path, nil)
	r.Header = http.Header{
		"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Uri": {"/a/b?c=d"}, "X-Forwarded-Method": {"GET"},
		"X-Forwarded-Host": {"api.example.com"}, "User-Agent": {"curl/8.14.1"}, "Accept": {"*/*"},
		"Accept-Encoding": {"gzip"}, "X-Api-Key": {""},
	}
	paths := make([]string, keys)
	for i := range paths {
		paths[i] = path + "key-" + strconv.Itoa(i)
	}
	w, key, sent := nobody{http.Header{}}, r.Header["X-Api-Key"], 0
	send = func() {
		if path == "/limit/api/" {
			r.URL.Path = paths[sent%keys]
		} else {
			key[0] = paths[sent%keys][len(path):]
		}
		sent++
		clear(w.header)
		h.ServeHTTP(w, r)
	}
	for range keys + 1 {
		send()
	}
	if w.header.Get("RateLimit") == "" || (w.header.Get("Retry-After") != "") != denied {
		t.Fatalf("%s responds with %v", path, w.header)
	}
	return send
}

// A request allocates the decision, and the text and the lines of its header fields.
func TestAllocationsOfUsualRequests(t *testing.T) {
	for _, c := range usualRequests {
		send := newSender(t, c.path, c.denied, 1)
		fewest := math.Inf(1) // the race detector makes pools drop some of what they get
		for range 100 {
			fewest = min(fewest, testing.AllocsPerRun(1, send))
		}
		if fewest > 3 {
			t.Errorf("%s: %v allocations, want 3", c.name, fewest)
		}
	}
}

// BenchmarkRequest is what a request costs without the connection.
func BenchmarkRequest(b *testing.B) {
	for _, c := range usualRequests {
		b.Run(c.name, func(b *testing.B) {
			send := newSender(b, c.path, c.denied, 10_000)
			b.ReportAllocs()
			for b.Loop() {
				send()
			}
		})
	}
}
