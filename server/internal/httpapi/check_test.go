package httpapi

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// withRules gives h the rules of a file.
func withRules(t testing.TB, h *Handler, text string) *Handler {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	h.Rules, err = rules.OpenRequests(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestCheck(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: per-key, key: header:X-Api-Key, limit: fixed-window 3 1h}`)
	for i := range 3 {
		w := h.ask("GET /check", "X-Api-Key", "alice")
		if want := fmt.Sprintf(`"per-key";r=%d;t=`, 2-i); w.Code != 200 || w.Body.Len() > 0 || !strings.HasPrefix(w.Header().Get("RateLimit"), want) {
			t.Errorf("request %d: %d %v %s, want %s", i, w.Code, w.Header(), w.Body, want)
		}
	}
	w := h.ask("POST /check?deny_status=200&cost=0", "X-Api-Key", "alice")
	if w.Code != 429 || w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), `"violated-policies":["per-key"]`) {
		t.Errorf("refused: %d %v %s", w.Code, w.Header(), w.Body)
	}
	nginx := h.ask("GET /check403", "X-Api-Key", "alice")
	if nginx.Code != 403 || nginx.Header().Get("X-Error-Status") != "429" || nginx.Header().Get("X-Error-Body")+"\n" != w.Body.String() {
		t.Errorf("refused, for nginx: %d %v", nginx.Code, nginx.Header())
	}
	if w := h.ask("GET /check", "X-Api-Key", "bob"); w.Code != 200 {
		t.Errorf("another key: %d", w.Code)
	}
	if w := newHandler(t).ask("GET /check"); w.Code != 404 || !strings.Contains(detail(t, w), "--rules") {
		t.Errorf("without rules: %d", w.Code)
	}
}

// TestARefusalTakesNothing has two rules match, of which one refuses.
func TestARefusalTakesNothing(t *testing.T) {
	h := withRules(t, newHandler(t, "watched fixed-window 1 1h"), `rules:
- {name: many, limit: fixed-window 9 1h}
- {name: few, limit: fixed-window 2 1h, match: {path: /few}}
- {policy: watched, shadow: true}
- {policy: nobody, shadow: true}`)
	for i, want := range []int{200, 200, 429, 429} {
		if w := h.ask("GET /check/few"); w.Code != want {
			t.Errorf("request %d: %d, want %d: %s", i, w.Code, want, w.Body)
		}
	}
	w := h.ask("GET /check/many")
	if got := w.Header().Get("RateLimit"); w.Code != 200 || !strings.HasPrefix(got, `"many";r=6;`) || strings.Contains(got, "watched") {
		t.Errorf("%d %s", w.Code, got)
	}
}

// TestWrittenLimitsAreNotShared: what a rule writes out is for this rule alone.
func TestWrittenLimitsAreNotShared(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {match: {path: /login}, limit: fixed-window 1 1h}
- {match: {path: /signup}, limit: fixed-window 1 1h}`)
	for _, want := range []int{200, 429} {
		for _, path := range []string{"/login", "/signup"} {
			if w := h.ask("GET /check" + path); w.Code != want {
				t.Errorf("%s: %d, want %d", path, w.Code, want)
			}
		}
	}
}

// TestNginxTakesTheHeaders: its buffer for them has 4 kB on most machines.
func TestNginxTakesTheHeaders(t *testing.T) {
	var text strings.Builder
	text.WriteString("rules:\n")
	for i := range 64 {
		fmt.Fprintf(&text, "- {name: %064d, policy: p, key: [ip, path], cost: %d}\n", i, i+2)
	}
	h := withRules(t, newHandler(t, "p fixed-window 1 1h UNIT content-bytes"), text.String())
	var all strings.Builder
	w := h.ask("GET /check403")
	_ = w.Header().Write(&all)
	if w.Code != 403 || all.Len() > 3500 {
		t.Errorf("%d with %d bytes of header fields", w.Code, all.Len())
	}
}

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		match, request string
		want           bool
	}{
		{"path: /login", "/login", true},
		{"path: /login", "/login/", true},
		{"path: /login", "//login", true},
		{"path: /login", "/a/../b/../login", true},
		{"path: /login", "/./%6Cogin", true},
		{"path: /login", "/%2flogin", true},
		{"path: /login", "/LogIn", true},      // Express ignores case
		{"path: /login", "/login;a=b/", true}, // as servers in Java see it
		{"path: /login", "/a/..;/login", true},
		{"path: /Login", "/login", true},
		{"path: /login", "/login?x", true},
		{"path: /login", "/login#x", true},
		{"path: /login", "http://api.example.com/login", true},
		{"path: /login", "/loginx", false},
		{"path: /login", "/a/login", false},
		{"path: /", "", true},
		{"path: /", "http://api.example.com", true},
		{"path: /100%", "/", false},
		{"path: /v1/*", "/v1", true},
		{"path: /v1/*", "/v1/a/b", true},
		{"path: /v1/*", "/%76%31/%zz", true},
		{"path: /v1/*", "/v10", false},
		{"path: /u/*/posts/*", "/u/7/posts", true},
		{"path: /u/*/posts", "/u/7/photos", false},
		{"path: '*.php'", "/a/b.php", true},
		{"path: '*.php'", "/a/b.php7", false},
		{"host: api.example.com", "/", true},
		{"host: '*.example.com'", "/", true},
		{"host: example.com", "/", false},
		{"method: [GET, PUT]", "/", true},
		{"method: POST", "/", false},
		{"header: X-Beta", "/", true},
		{"header: X-Alpha", "/", false},
	} {
		if strings.Contains(c.match, "%") {
			continue // no file may say so
		}
		h := withRules(t, newHandler(t), "rules:\n- limit: fixed-window 1 1h\n  match: {"+c.match+"}")
		w := h.ask("POST /check", "X-Forwarded-Uri", c.request, "X-Forwarded-Host", "API.example.com.:443", "X-Forwarded-Method", "GET", "X-Beta", "")
		if got := w.Header().Get("RateLimit") != ""; got != c.want || w.Code != 200 {
			t.Errorf("%s for %s: %v, %d", c.match, c.request, got, w.Code)
		}
	}
}

// TestWhereTheRequestComesFrom: below /check/, X-Forwarded fields are the caller's own.
func TestWhereTheRequestComesFrom(t *testing.T) {
	h := withRules(t, newHandler(t), "rules:\n- limit: fixed-window 1 1h\n  match: {host: localhost, path: /login, method: DELETE}")
	for request, want := range map[string]bool{
		"DELETE /check/login": true, "DELETE /check/x/..//login?a": true, "DELETE /check/other": false, "GET /check/login": false,
	} {
		w := h.ask(request, "X-Forwarded-Uri", "/", "X-Forwarded-Method", "GET", "X-Forwarded-Host", "x")
		if got := w.Header().Get("RateLimit") != ""; got != want {
			t.Errorf("%s: %v", request, got)
		}
	}
}

func TestClientAddress(t *testing.T) {
	proxies, err := input.ParseProxies([]string{"10.0.0.0/8", "2001:db8::1", "::ffff:192.0.2.1"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		forwarded []string
		want      string
	}{
		{nil, "127.0.0.1"},
		{[]string{"198.51.100.7"}, "198.51.100.7"},
		{[]string{"1.1.1.1, 198.51.100.7"}, "198.51.100.7"}, // the first is what the caller said
		{[]string{"1.1.1.1, 198.51.100.7, 10.1.2.3"}, "198.51.100.7"},
		{[]string{"1.1.1.1", "198.51.100.7", "10.1.2.3, 192.0.2.1"}, "198.51.100.7"},
		{[]string{"198.51.100.7:4711"}, "198.51.100.7"},
		{[]string{"::ffff:198.51.100.7"}, "198.51.100.7"},
		{[]string{"2001:db8:1:2:3:4:5:6"}, "2001:db8:1:2::/64"},
		{[]string{"[2001:db8:1:2:3:4:5:6]:443, 2001:db8::1"}, "2001:db8:1:2::/64"},
		{[]string{"fe80::1%eth0"}, "fe80::/64"},
		{[]string{"unknown, 10.1.2.3"}, "10.1.2.3"},
		{[]string{"10.9.9.9, 10.1.2.3"}, "10.9.9.9"},
		{[]string{""}, "127.0.0.1"},
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = "[::ffff:127.0.0.1]:5"
		o := readForwardedFor(c.forwarded, proxies)
		if got := rulekey.Address(o.clientAddress(r)); got != c.want {
			t.Errorf("%q: %s, want %s", c.forwarded, got, c.want)
		}
	}
}

// TestNoTwoCallersShareAKey makes keys of parts that try to look like others.
func TestNoTwoCallersShareAKey(t *testing.T) {
	seen := map[string]string{}
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"A", "B"}
		value := rapid.OneOf(rapid.StringMatching(`[a ()=:0-3]{1,12}`), rapid.StringMatching(`(a|b|header:B=| |\(1\)=){1,4}`), rapid.StringMatching(`a{64,66}`))
		r := httptest.NewRequest("GET", "/", nil)
		var parts []rules.Part
		from := ""
		for _, i := range rapid.SliceOfN(rapid.IntRange(0, 1), 1, 2).Draw(t, "parts") {
			name := names[i]
			if r.Header[name] == nil {
				r.Header[name] = []string{value.Draw(t, name)}
			}
			parts = append(parts, rules.Part{From: "header", Name: name})
			from += fmt.Sprintf("%s=%q ", name, r.Header[name])
		}
		var q originalRequest
		q.Header = r.Header
		missing, _ := q.appendKey(new(rules.Request), parts, new(keyFormat))
		key := q.keyBuf
		if missing != nil || len(key) > 200 {
			t.Fatalf("%s: %q, %v", from, key, missing)
		}
		if other, there := seen[string(key)]; there && other != from {
			t.Fatalf("%s and %s have the key %q", from, other, key)
		}
		seen[string(key)] = from
	})
}

func TestNoKey(t *testing.T) {
	for _, c := range []struct {
		noKey  string
		fields []string
		status [2]int // of two requests
	}{
		{"pass", nil, [2]int{200, 200}},
		{"refuse", nil, [2]int{403, 403}},
		{"ip", nil, [2]int{200, 429}},
		{"pass", []string{"Cookie", "sid=a"}, [2]int{200, 429}},
		{"pass", []string{"Cookie", "sid=a; sid=b"}, [2]int{200, 429}},
		{"refuse", []string{"Cookie", "sid="}, [2]int{403, 403}},
		{"refuse, shadow: true", nil, [2]int{200, 200}},
	} {
		h := withRules(t, newHandler(t), "rules:\n- {limit: fixed-window 1 1h, key: cookie:sid, no-key: "+c.noKey+"}")
		for _, want := range c.status {
			if w := h.ask("GET /check", c.fields...); w.Code != want {
				t.Errorf("no-key %s, %q: %d, want %d", c.noKey, c.fields, w.Code, want)
			}
		}
	}
}

func TestCost(t *testing.T) {
	h := withRules(t, newHandler(t), "rules:\n- {limit: fixed-window 1000000 1h, cost: header:X-Cost, key: header:X-Cost, no-key: path}")
	for cost, want := range map[string]string{"": "999999", "7": "999993", "-7": "999999", "0": "999999", "x": "999999", "99999999999999999999": "1000000"} {
		if got := h.ask("GET /check", "X-Cost", cost).Header().Get("RateLimit"); !strings.Contains(got, ";r="+want) {
			t.Errorf("X-Cost %q: %s, want %s left", cost, got, want)
		}
	}
}

// cut is a store that cannot decide.
type cut struct{ store.Store }

func (cut) Run(b *store.Batch) bool {
	b.Outcome, b.Why = store.NotApplied, "a test"
	return true
}

// TestFailureModes: the rule's mode comes before the policy's, and that before --fail.
func TestFailureModes(t *testing.T) {
	for _, c := range []struct {
		server policy.FailMode
		policy string // the rule's limit, and its mode
		status int
		mode   string
	}{
		{policy.FailError, "plain", 503, ""},
		{policy.FailOpen, "plain", 200, "open"},
		{policy.FailClosed, "plain", 503, "closed"},
		{policy.FailLocal, "plain", 200, "local"},
		{policy.FailError, "opens", 200, "open"},
		{policy.FailOpen, "opens, fail: closed", 503, "closed"},
		{policy.FailOpen, "opens, fail: error", 503, ""},
		{policy.FailError, "opens, fail: local", 200, "local"},
		{policy.FailError, "plain, fail: open", 200, "open"},
		{policy.FailOpen, "plain, fail: error, shadow: true", 200, "open"},
	} {
		h := withRules(t, newHandler(t, "plain fixed-window 9 1h", "opens fixed-window 9 1h FAIL open"), "rules:\n- {policy: "+c.policy+"}")
		h.Asker.Store, h.Asker.Mode = cut{}, c.server
		h.Asker.Nodes, h.Asker.Clock = func() int { return 3 }, func() int64 { return now }
		for _, path := range []string{"/check", "/check403"} {
			w := h.ask("GET " + path)
			if w.Code != c.status || w.Header().Get("X-RateLimit-Mode") != c.mode {
				t.Errorf("--fail %s, %s, %s: %d %v", c.server, c.policy, path, w.Code, w.Header())
			}
		}
	}
}

// full is a store without memory for one more key.
type full struct{ store.Store }

func (full) Run(b *store.Batch) bool {
	b.Out = append(b.Out, "-OOM no room\r\n"...)
	return true
}

// TestAFullMemoryIsAFailure: RESP clients get the error and choose by themselves.
func TestAFullMemoryIsAFailure(t *testing.T) {
	h := withRules(t, newHandler(t, "plain fixed-window 9 1h", "opens fixed-window 9 1h FAIL open"), "rules:\n- {policy: opens}")
	h.Asker.Store = full{}
	for path, want := range map[string]int{"/limit/plain/k": 503, "/limit/opens/k": 200, "/check": 200} {
		if w := h.ask("GET " + path); w.Code != want || (w.Header().Get("X-RateLimit-Mode") == "open") != (want == 200) {
			t.Errorf("%s: %d %v, want %d", path, w.Code, w.Header(), want)
		}
	}
}

// TestAWrongRuleIsAFailure: a policy that nobody has set must neither refuse callers nor be silent.
func TestAWrongRuleIsAFailure(t *testing.T) {
	h := withRules(t, newHandler(t), "rules:\n- {policy: nobody}")
	var log strings.Builder
	h.Log = slog.New(slog.NewTextHandler(&log, nil))
	for range 2 {
		if w := h.ask("GET /check"); w.Code != 503 || w.Header().Get("Retry-After") != "1" {
			t.Errorf("%d %v", w.Code, w.Header())
		}
	}
	if strings.Count(log.String(), "unknown policy 'nobody'") != 1 {
		t.Errorf("the log: %s", log.String())
	}
	h.Asker.Mode = policy.FailOpen
	if w := h.ask("GET /check"); w.Code != 200 || w.Header().Get("X-RateLimit-Mode") != "open" {
		t.Errorf("with --fail open: %d %v", w.Code, w.Header())
	}
}

func TestSeveral(t *testing.T) {
	h := newHandler(t, "a fixed-window 3 1h", "b fixed-window 2 1h")
	post := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "http://localhost/v1/check", strings.NewReader(body)))
		return w
	}
	w := post(`{"checks": [{"policy": "a", "key": "x"}, {"policy": "b", "key": "x", "cost": 2}]}`)
	if want := `{"allowed":true,"limits":[{"policy":"a","limit":3,"remaining":2,"reset_ms":`; w.Code != 200 || !strings.HasPrefix(w.Body.String(), want) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	w = post(`{"checks": [{"policy": "a", "key": "x"}, {"policy": "b", "key": "x"}]}`)
	if w.Code != 429 || !strings.Contains(w.Header().Get("RateLimit"), `"a";r=2`) {
		t.Errorf("%d %v", w.Code, w.Header())
	}
	for body, want := range map[string]string{
		"": "EOF", "[]": "not an object", `{"checks": []}`: "Want {", `{"checks": [{"polcy": "a"}]}`: "unknown field 'polcy'", `{"checks": [{"policy": "a", "key": "x"}]} {}`: "after top-level value",
		`{"checks": [{"policy": "a", "key": "x", "cost": -1}]}`:                        "invalid cost",
		`{"checks": [` + strings.Repeat(`{"policy": "a", "key": "x"},`, 64) + `{}]}`:   "",
		`{"checks": [{"policy": "a", "key": "` + strings.Repeat("x", maxBody) + `"}]}`: "too large",
		`{"checks": [{"policy": "a", "key": ""}]}`:                                     "key",
	} {
		if w := post(body); w.Code != http.StatusBadRequest || !strings.Contains(detail(t, w), want) {
			t.Errorf("%.60s: %d %s", body, w.Code, w.Body)
		}
	}
}

// FuzzCheck sends requests as a strange gateway would. Whatever they say, they are decided.
func FuzzCheck(f *testing.F) {
	h := withRules(f, newHandler(f), `rules:
- {limit: fixed-window 9007199254740991 1h, key: [header:X-Api-Key, path, ip], match: {host: '*'}}
- {limit: fixed-window 9007199254740991 1h, key: cookie:sid, no-key: [host, method], cost: header:X-Cost}
- {limit: fixed-window 9007199254740991 1h, key: [query:c, param:id], shadow: true, match: {path: ['/a/{id}/*', '/*/x{id}']}, except: {path: /b, host: a}}`)
	h.Proxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	f.Add("/a/../b?c", "api.example.com:80", "GET", "1.2.3.4, 10.0.0.1", "alice", "sid=1; sid=2", "7")
	f.Add("http://%zz", "[::1]:80", "", "::ffff:1.2.3.4%x,[", "\x00\xff", "=;", "-9223372036854775809")
	f.Fuzz(func(t *testing.T, uri, host, method, forwarded, key, cookie, cost string) {
		fields := []string{"X-Forwarded-Uri", uri, "X-Forwarded-Host", host, "X-Forwarded-Method", method, "X-Forwarded-For", forwarded, "X-Api-Key", key, "Cookie", cookie, "X-Cost", cost}
		w := h.ask("GET /check", fields...)
		if w.Code == 403 && strings.Count(cookie, ";") >= maxKeysPerRule {
			return
		}
		if (w.Code != 200 && w.Code != 429) || len(w.Header()["Ratelimit"]) != 1 {
			t.Errorf("%d %v %s", w.Code, w.Header(), w.Body)
		}
	})
}

// nobody takes an answer.
type nobody struct{ header http.Header }

func (n nobody) Header() http.Header         { return n.header }
func (n nobody) Write(b []byte) (int, error) { return len(b), nil }
func (n nobody) WriteHeader(int)             {}
