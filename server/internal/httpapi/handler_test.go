package httpapi

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/redisapi"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// now is the time at which a test's decisions are made, unix ns.
var now int64 = 1_893_501_000_000_000_000

// newHandler answers on a single node with the policies, each as the arguments of POLICY SET.
func newHandler(t testing.TB, policies ...string) *Handler {
	t.Helper()
	return newHandlerWith(t, engine.Options{Shards: 4}, policies...)
}

func newHandlerWith(t testing.TB, o engine.Options, policies ...string) *Handler {
	t.Helper()
	ks, err := engine.New(o)
	if err != nil {
		t.Fatal(err)
	}
	return newHandlerOn(t, ks, policies...)
}

func newHandlerOn(t testing.TB, ks *engine.Keyspace, policies ...string) *Handler {
	t.Helper()
	srv, err := redisapi.New(redisapi.Config{Keyspace: ks, Addrs: []string{"127.0.0.1:0"}, MaxClients: 1, DebugClock: &now, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(now)
	defer tx.End()
	for _, text := range policies {
		words := strings.Fields(text)
		args := make([][]byte, len(words)-1)
		for i, w := range words[1:] {
			args[i] = []byte(w)
		}
		p, wrong := policy.Parse([]byte(words[0]), args)
		if wrong != nil {
			t.Fatal(wrong)
		}
		if err := tx.SetPolicy(p); err != nil {
			t.Fatal(err)
		}
	}
	return &Handler{Asker: &srv.Info().Asker, Fields: answer.RateLimit, Log: slog.New(slog.DiscardHandler)}
}

// ask sends a request, given as method and target, with header fields as names and values in turn.
func (h *Handler) ask(request string, fields ...string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, target, nil)
	if target[0] == '/' {
		r.Host = "localhost:6380"
	}
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// detail is what the problem document of an answer says.
func detail(t testing.TB, w *httptest.ResponseRecorder) string {
	t.Helper()
	var p struct {
		Status int
		Detail string
	}
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil || p.Status != w.Code || w.Header().Get("Content-Type") != "application/problem+json" {
		t.Errorf("no problem document: %d %v %s", w.Code, w.Header(), w.Body)
	}
	return p.Detail
}

func TestLimit(t *testing.T) {
	h := newHandler(t, "api 3 1/s", "jobs concurrency 1 30s")
	for _, c := range []struct {
		request string
		status  int
		says    string // RateLimit of an answer that allows, or a part of the problem
	}{
		{"GET /limit/api/alice", 200, `"api";r=2;t=1`},
		{"POST /limit/api/alice?cost=2", 200, `"api";r=0;t=1`},
		{"GET /limit/api/alice", 429, "Try again in 1 second"},
		{"HEAD /limit/api/alice", 429, "Try again in 1 second"},
		{"GET /limit/api/alice/x", 200, `"api";r=2;t=1`},
		{"GET /limit/api/alice%2Fx", 200, `"api";r=1;t=1`},
		{"GET /limit/api/../x//", 200, `"api";r=2;t=1`},
		{"GET /limit/api/alice?cost=0", 200, `"api";r=0;t=1`},
		{"GET /limit/api/bob?cost=4", 429, ""},
		{"GET /limit/api/bob?cost=4.0", 429, ""},
		{"GET /limit/api/bob?cost=1.0E7", 429, ""},
		{"GET /limit/fixed-window:5:1%2Fm/bob", 400, "invalid period"},
		{"GET /limit/token-bucket:5:1%2Fm/bob", 200, `"token-bucket";r=4;t=60`},
		{"GET /limit/jobs/a?lease=1", 200, `"jobs";r=0;t=30`},
		{"GET /limit/jobs/a?lease=2", 429, ""},
		{"GET /limit/jobs/a", 400, "the id of a lease"},
		{"GET /limit/nobody/alice", 400, "unknown policy 'nobody'"},
		{"GET /limit/api/" + strings.Repeat("x", 10_000), 400, "key"},
		{"GET /limit/api/", 400, "/limit/api/alice"},
		{"GET /limit/api", 400, "/limit/api/alice"},
		{"GET /limit//alice", 400, "/limit/api/alice"},
		{"GET /limit/api/alice?cost=-1", 400, "The cost is '-1'"},
		{"GET /limit/api/alice?cost=9007199254740992", 400, "want a whole number"},
		{"GET /limit/api/alice?costs=5", 400, "Unknown parameter 'costs'"},
		{"GET /limit/api/alice?%zz", 400, "query string is malformed"},
		{"DELETE /limit/api/alice", 405, "GET or POST"},
		{"GET /limits", 404, "no such path"},
	} {
		w := h.ask(c.request)
		got := w.Header().Get("RateLimit")
		if w.Code != http.StatusOK {
			got = detail(t, w)
		}
		if w.Code != c.status || !strings.Contains(got, c.says) || (w.Code == http.StatusOK && got != c.says) {
			t.Errorf("%.80s: %d %s, want %d %s", c.request, w.Code, got, c.status, c.says)
		}
	}
}

// The requests are repeated, because a parsed query is a map with a random order.
func TestAQueryWithSeveralFaultsAlwaysGetsTheSameError(t *testing.T) {
	h := newHandler(t, "api 3 1/s")
	for query, want := range map[string]string{"c&cost=x&a": "The cost is 'x'", "c&lease=1&a&cost=1&b": "Unknown parameter 'a'"} {
		for range 20 {
			got := detail(t, h.ask("GET /limit/api/alice?"+query))
			if !strings.HasPrefix(got, want) {
				t.Fatalf("%s: %s, want %s", query, got, want)
			}
		}
	}
}

// The window of a quota is as long as the month is.
func TestTheWindowOfAQuota(t *testing.T) {
	h := newHandler(t, "quota calendar-window 1000 month TZ Asia/Tokyo")
	fields := h.ask("GET /limit/quota/alice").Header()
	for name, want := range map[string]string{"RateLimit-Policy": `"quota";q=1000;w=2678400`, "RateLimit": `"quota";r=999;t=2601000`} {
		if got := fields.Get(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

// TestEveryKeyIsItsOwn sends odd keys and names through the address.
func TestEveryKeyIsItsOwn(t *testing.T) {
	h := newHandler(t, "one fixed-window 1 1h")
	seen := map[string]bool{}
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.OneOf(rapid.StringN(1, 20, 80), rapid.StringMatching(`[a/%.?#+ ]{1,4}`)).Draw(t, "key")
		want := http.StatusOK
		if seen[key] {
			want = http.StatusTooManyRequests
		}
		if got := h.ask("GET /limit/one/" + url.PathEscape(key)); got.Code != want {
			t.Errorf("%q: %d %s, want %d", key, got.Code, got.Body, want)
		}
		seen[key] = true
		if got := h.ask("GET /limit/" + url.PathEscape("-"+key+"!") + "/k"); got.Code != http.StatusBadRequest {
			t.Errorf("a policy called %q: %d %s", key, got.Code, got.Body)
		}
	})
}

// TestWebPagesSpendNothing: the reader's browser reaches what listens on his machine.
func TestWebPagesSpendNothing(t *testing.T) {
	h := newHandler(t, "api 99 1/s")
	for _, c := range []struct {
		url, site string
		status    int
	}{
		{"http://localhost:6380", "", 200}, {"http://127.0.0.1:6380", "none", 200}, {"http://[::1]:6380", "", 200},
		{"http://localhost:6380", "cross-site", 403}, {"http://localhost:6380", "same-site", 403}, {"http://page.example:6380", "", 403},
	} {
		if w := h.ask("GET "+c.url+"/limit/api/alice", "Sec-Fetch-Site", c.site); w.Code != c.status {
			t.Errorf("%s from %q: %d, want %d", c.url, c.site, w.Code, c.status)
		}
	}
	h.Token.Set([]byte("secret"))
	if w := h.ask("GET http://stint.example/limit/api/alice", "X-Stint-Token", "secret"); w.Code != 200 {
		t.Errorf("by another name, with a token: %d", w.Code)
	}
}

func TestToken(t *testing.T) {
	h := newHandler(t, "api 3 1/s")
	h.Token.Set([]byte("secret"))
	for token, want := range map[string]int{"": 401, "Secret": 401, "secret": 200} {
		if w := h.ask("GET /limit/api/alice", "X-Stint-Token", token); w.Code != want {
			t.Errorf("token %q: %d, want %d", token, w.Code, want)
		}
	}
	if w := h.ask("GET /"); w.Code != 401 {
		t.Errorf("without a token: %d", w.Code)
	}
}

func TestEnvoyHasItsPaths(t *testing.T) {
	h := newHandler(t)
	if w := h.ask("POST " + EnvoyPath + "ShouldRateLimit"); w.Code != http.StatusNotFound {
		t.Errorf("without a service: %d", w.Code)
	}
	h.Envoy = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusTeapot) })
	if w := h.ask("POST " + EnvoyPath + "ShouldRateLimit"); w.Code != http.StatusTeapot {
		t.Errorf("with one: %d", w.Code)
	}
}

func TestHTTP2WithoutTLS(t *testing.T) {
	s, err := Serve(t.Context(), "127.0.0.1:0", nil, newHandler(t, "api 3 1/s"), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var h2 http.Protocols
	h2.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &h2}
	resp, err := (&http.Client{Transport: transport}).Get("http://" + s.Addr.String() + "/limit/api/alice")
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	if resp.ProtoMajor != 2 || resp.StatusCode != http.StatusOK {
		t.Errorf("%s %s", resp.Proto, resp.Status)
	}
	transport.CloseIdleConnections()
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}
