package admin

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/network"
)

// ask is the body of a GET.
func fetch(h http.Handler, path string) string {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Body.String()
}

func TestPaths(t *testing.T) {
	for _, tc := range []struct {
		method, path string
		why          string // the node is not ready
		status       int
		body         string // is all of it, or begins it if it ends in …
	}{
		{"GET", "/healthz", "", 200, "ok\n"},
		{"GET", "/healthz", "no leader is known", 200, "ok\n"},
		{"GET", "/readyz", "", 200, "ok\n"},
		{"GET", "/readyz?serving", "", 200, "ok\n"},
		{"GET", "/readyz?serving", "no leader is known", 503, "no leader is known\n"},
		{"GET", "/readyz?verbose=1", "", 200, "ok\n"},
		{"GET", "/readyz", "no leader is known", 503, "no leader is known\n"},
		{"GET", "/readyz", "two\r\nlines", 503, "two lines\n"},
		{"GET", "/readyz", " ", 503, "no decision can be made through this node now\n"},
		{"HEAD", "/readyz", "no leader is known", 503, ""},
		{"HEAD", "/metrics", "", 200, ""},
		{"GET", "/", "", 200, index},
		{"GET", "/metrics", "no leader is known", 200, "# HELP …"},
		{"GET", "//metrics", "", 404, "there is no such path: …"},
		{"GET", "/metrics/", "", 404, "there is no such path: …"},
		{"GET", "/debug/pprof/", "", 404, "there is no such path: …"},
		{"POST", "/metrics", "", 405, "only GET and HEAD …"},
		{"DELETE", "/nothing", "", 405, "only GET and HEAD …"},
		{"OPTIONS", "/", "", 405, "only GET and HEAD …"},
	} {
		t.Run(tc.method+" "+tc.path+" "+tc.why, func(t *testing.T) {
			node := empty()
			if tc.why != "" {
				node = unready(tc.why)
			}
			srv := httptest.NewServer(handle(node))
			defer srv.Close()
			req, err := http.NewRequestWithContext(t.Context(), tc.method, srv.URL+tc.path, nil)
			if err != nil {
				t.Fatal(err)
			}
			resp, body := do(t, srv.Client(), req)
			if resp.StatusCode != tc.status {
				t.Errorf("status %d, want %d", resp.StatusCode, tc.status)
			}
			if begin, cut := strings.CutSuffix(tc.body, "…"); (cut && !strings.HasPrefix(body, begin)) || (!cut && body != tc.body) {
				t.Errorf("body %q, want %q", body, tc.body)
			}
			if resp.Header.Get("Cache-Control") != "no-store" {
				t.Error("a cache may keep the answer")
			}
			if tc.status == 405 && resp.Header.Get("Allow") != "GET, HEAD" {
				t.Errorf("Allow is %q", resp.Header.Get("Allow"))
			}
			if !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/plain") {
				t.Errorf("Content-Type is %q", resp.Header.Get("Content-Type"))
			}
		})
	}
}

func TestANodeWithoutItsVoteIsNotReady(t *testing.T) {
	s := empty()
	s.Cluster = &fakeCluster{status: store.ClusterStatus{ServerID: "n1.a", Serving: true, Nodes: []store.ClusterNode{{ServerID: "n1.a", Alive: true}}}}
	if status, why := get(t, s, "/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(why, "no vote yet") {
		t.Errorf("%d, %q", status, why)
	}
}

func TestOnlyAFailureModeThatAnswersKeepsANodeServing(t *testing.T) {
	for mode, want := range map[policy.FailMode]string{
		policy.FailError: "no leader\n", policy.FailClosed: "no leader\n", policy.FailOpen: "ok\n", policy.FailLocal: "ok\n",
	} {
		node := unready("no leader")
		node.Asker.Mode = mode
		h := NewHandler(node, nil)
		if serving, ready := fetch(h, "/readyz?serving"), fetch(h, "/readyz"); serving != want || ready != "no leader\n" {
			t.Errorf("%v: serving is %q, want %q; ready is %q", mode, serving, want, ready)
		}
		h.Stopping()
		if got := fetch(h, "/readyz?serving"); got != "the server is stopping\n" {
			t.Errorf("%v, in a stop: %q", mode, got)
		}
	}
}

func TestAFaultIsLoggedAndHidesNothingElse(t *testing.T) {
	var log syncBuffer
	s := empty()
	s.Cluster = &struct{ introspect.Cluster }{} // to ask it is a nil dereference
	l, err := network.ListenTCP(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := serve(l, s, slog.New(slog.NewTextHandler(&log, nil)))
	defer srv.Shutdown(t.Context())
	if resp, err := client(t).Do(request(t, srv, "/readyz")); err == nil {
		_ = resp.Body.Close()
		t.Errorf("a fault is answered with %d", resp.StatusCode)
	}
	if !strings.Contains(log.String(), "level=WARN") || !strings.Contains(log.String(), "panic") {
		t.Errorf("the log: %q", log.String())
	}
	if _, body := do(t, client(t), request(t, srv, "/healthz")); body != "ok\n" {
		t.Error("a fault made the process dead")
	}
	if _, body := do(t, client(t), request(t, srv, "/metrics")); !strings.Contains(body, "go_goroutines") {
		t.Error("a fault hides the other metrics")
	}
}

// TestHealthAnswersWhileTheSourceHangs: a probe that kills the process because
// its disk hangs makes all worse.
func TestHealthAnswersWhileTheSourceHangs(t *testing.T) {
	hang, asked := make(chan struct{}), make(chan struct{})
	s := empty()
	s.Keyspace = func() engine.Stats { close(asked); <-hang; return engine.Stats{} }
	h := handle(s)
	ended := make(chan struct{})
	go func() { defer close(ended); fetch(h, "/metrics") }()
	<-asked
	if fetch(h, "/healthz") != "ok\n" || fetch(h, "/readyz") != "ok\n" {
		t.Error("health waits for the figures")
	}
	close(hang)
	<-ended
}
