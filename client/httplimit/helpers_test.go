package httplimit

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"go.uber.org/goleak"

	"github.com/stint-dev/stint/client"
)

// Tests that need a server are in internal/served.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var policies = map[string]string{
	"ten": "10 1/h", "running": "concurrency 1 30s", "exact": "fixed-window 10 365d", "credits": "calendar-window 0 lifetime",
}

// alone is a client without a server.
func alone(t *testing.T) *client.Client {
	return newClient(t, client.Options{Mode: client.Local, Policies: policies})
}

func newClient(t *testing.T, o client.Options) *client.Client {
	c, err := client.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func costing(n int64) Option { return Cost(func(*http.Request) int64 { return n }) }

// respond is a handler that responds with a status.
func respond(status int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
}

// send sends a request to a handler, with header fields as names and values in turn.
func send(h http.Handler, target string, fields ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", target, nil)
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func wantStatus(t *testing.T, w *httptest.ResponseRecorder, want int) {
	t.Helper()
	if w.Code != want {
		t.Errorf("the status is %d, want %d; %v %s", w.Code, want, w.Header(), w.Body)
	}
}

// wantCharged checks what the key k has used of the policy exact.
func wantCharged(t *testing.T, c *client.Client, want int64) {
	t.Helper()
	r, err := c.Limit(t.Context(), "exact", "k", client.Cost(0))
	if err != nil || 10-r.Remaining != want {
		t.Errorf("%d are charged, want %d; error %v", 10-r.Remaining, want, err)
	}
}
