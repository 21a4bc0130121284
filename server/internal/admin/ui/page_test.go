package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/operate"
)

// tester is a page of a server whose clock the test moves. It asks as a browser on this machine does.
type tester struct {
	*Page
	t     *testing.T
	clock *local.Clock
	log   *bytes.Buffer
}

func newTester(t *testing.T) *tester { return newTesterWith(t, nil) }

func newTesterWith(t *testing.T, rules command.Rules) *tester {
	t.Helper()
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	x := &tester{t: t, clock: local.NewClockFrom(nil, 0), log: &bytes.Buffer{}}
	x.at(0)
	node := &introspect.Server{
		Version: "1.2.3",
		Clock:   x.clock.Now, Keyspace: func() engine.Stats { return ks.Stats(x.clock.Now()) },
		AskNodes: func(_ context.Context, q store.Query) []store.NodeCounts {
			return []store.NodeCounts{q.Answer(ks, x.clock.Now())}
		},
	}
	node.Init()
	node.Asker.Store = local.New(ks, x.clock, &command.Executor{Table: node.Commands, Rules: rules, Failed: node.Failed, Log: slog.New(slog.DiscardHandler)})
	node.Asker.State = ks
	x.Page = New(node, slog.New(slog.NewTextHandler(x.log, nil)))
	return x
}

// at puts the clock to so long after midnight UTC, 1 January 2030.
func (x *tester) at(after time.Duration) { x.clock.Freeze(1_893_456_000_000_000_000 + int64(after)) }

// do runs commands, one a line.
func (x *tester) do(lines string) {
	x.t.Helper()
	for line := range strings.SplitSeq(lines, "\n") {
		r, err := operate.Node{Server: x.node}.Do(x.t.Context(), strings.Fields(line))
		if err != nil || r[0].Kind == '-' {
			x.t.Fatalf("%s: %v %v", line, r, err)
		}
	}
}

// request is one of a browser on this machine.
func request(method, path, body string, headers ...string) *http.Request {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.RemoteAddr, r.Host = "127.0.0.1:4711", "localhost:6381"
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

func (x *tester) ask(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	x.ServeHTTP(w, r)
	return w
}

// get reads what a path answers.
func get[T any](x *tester, path string) T {
	x.t.Helper()
	return decode[T](x, request("GET", path, ""))
}

// post reads what a path answers to a body with one field.
func post[T any](x *tester, path, field, value string) T {
	x.t.Helper()
	body, _ := json.Marshal(map[string]string{field: value})
	return decode[T](x, request("POST", path, string(body)))
}

func (x *tester) inspect(key string) keyView {
	x.t.Helper()
	return post[keyView](x, "/api/inspect", "key", key)
}

func (x *tester) search(text string) []foundKeyView {
	x.t.Helper()
	return post[searchView](x, "/api/keys", "part", text).Keys
}

func decode[T any](x *tester, r *http.Request) (v T) {
	x.t.Helper()
	w := x.ask(r)
	if w.Code != http.StatusOK {
		x.t.Fatalf("%s: %d %s", r.URL, w.Code, w.Body)
	}
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
		x.t.Fatal(err)
	}
	return v
}

func TestTheBrowserGetsThePageAndNothingFromElsewhere(t *testing.T) {
	x := newTester(t)
	w := x.ask(request("GET", "/", "", "Accept", "text/html"))
	files := regexp.MustCompile(`(?:src|href)="([^"#:]+)"`).FindAllStringSubmatch(w.Body.String(), -1)
	if len(files) != 3 { // the style, the script, and the link to /metrics
		t.Fatalf("the page refers to %v", files)
	}
	for _, f := range files {
		if r := request("GET", "/"+f[1], ""); f[1] != "metrics" && (!Has(r) || x.ask(r).Code != http.StatusOK) {
			t.Errorf("%s is not served", f[1])
		}
	}
	for path, isServed := range map[string]bool{"/dom.js": true, "/nothing.js": false, "/types.d.ts": false, "/index.html": false} {
		if Has(request("GET", path, "")) != isServed {
			t.Errorf("%s is served: %v", path, !isServed)
		}
	}
	if csp := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(csp, "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:;") {
		t.Errorf("Content-Security-Policy: %s", csp)
	}
	if Has(request("GET", "/", "")) || !Has(request("GET", "/", "", "Accept", "text/html")) {
		t.Error("/ is not served by what the client accepts")
	}
	for _, r := range []*http.Request{request("POST", "/api/status", ""), request("DELETE", "/api/key", "")} {
		if w := x.ask(r); w.Code != http.StatusMethodNotAllowed {
			t.Errorf("%s %s: %d", r.Method, r.URL, w.Code)
		}
	}
}

func TestHistory(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api 2 1/h\nPOLICY SET trial 1 1/h SHADOW")
	if s := get[map[string]any](x, "/api/status"); s["history"].(map[string]any)["allowed"] != 0.0 {
		t.Errorf("before the first decision: %v", s)
	}
	x.do("LIMIT api a")
	x.at(time.Second)
	x.status.invalidate()
	type history struct {
		AllowedPerS []*float64 `json:"allowed_per_s"`
		RefusedPerS []*float64 `json:"refused_per_s"`
		Allowed     int
		Refused     int
	}
	now := func() history { x.status.invalidate(); return get[struct{ History history }](x, "/api/status").History }
	if h := now(); h.Allowed != 1 || *h.AllowedPerS[steps-1] != 1 || h.AllowedPerS[0] != nil {
		t.Errorf("a first decision: %+v", h)
	}
	x.do("LIMIT api a\nLIMIT api a\nLIMIT trial a\nLIMIT trial a\nTHROTTLE other 1 1")
	for _, s := range []time.Duration{15, 30, 32} { // as Run would, and then a browser
		x.at(s * time.Second)
		x.sampleStats()
	}
	if h := now(); h.Allowed != 5 || h.Refused != 1 || *h.AllowedPerS[steps-1] != 0 {
		t.Errorf("half a minute later: %+v", h)
	}
	x.at(14 * time.Minute)
	list := post[policyList](x, "/api/policies?sort=refused&open=api&count=1", "match", "a")
	if p := list.Policies[0]; list.Total != 2 || list.Matched != 2 || p.Name != "api" || p.Allowed[0] != 2 || p.Refused[0] != 1 || p.Allowed[1] != 0 || p.NearLimit != 1 {
		t.Errorf("%+v", list)
	}
	if p := post[policyList](x, "/api/policies", "match", "trial").Policies[0]; p.Allowed[0] != 1 || p.Refused[0] != 1 || !p.Shadow {
		t.Errorf("a policy that only watches: %+v", p)
	}
	x.at(15 * time.Minute)
	if p := get[policyList](x, "/api/policies").Policies[0]; p.Allowed[0] != 0 {
		t.Errorf("after 15 minutes: %+v", p)
	}
	x.at(400 * 24 * time.Hour)
	if h := now(); h.Allowed != 0 || len(h.AllowedPerS) != steps {
		t.Errorf("after more than a year: %+v", h)
	}
}

// TestWhoMaySeeKeys sends each request to a server without a password and to one with.
func TestWhoMaySeeKeys(t *testing.T) {
	const look, search, change = "/api/inspect", "/api/keys", "/api/key"
	right := []string{"Authorization", "Bearer geheim é"}
	for _, c := range []struct {
		name       string
		path       string
		from, host string
		headers    []string
		open       int // without a password
		secret     int // with one
	}{
		{"here", look, "", "", nil, 200, 401},
		{"here, changing", change, "", "", nil, 200, 401},
		{"with the password", change, "", "", right, 200, 200},
		{"from elsewhere", look, "192.0.2.7:99", "192.0.2.1:6381", nil, 403, 401},
		{"from elsewhere, changing", change, "192.0.2.7:99", "192.0.2.1:6381", nil, 403, 401},
		{"from elsewhere with the password", change, "192.0.2.7:99", "stint.example:6381", right, 403, 200},
		{"a wrong password", look, "", "", []string{"Authorization", "Bearer geheim"}, 200, 401},
		{"through a proxy", look, "", "", []string{"X-Forwarded-For", "192.0.2.7"}, 403, 401},
		{"a stranger's name that leads here", change, "", "evil.example:6381", nil, 403, 401},
		{"a page of another site", change, "", "", append(right, "Origin", "https://evil.example"), 403, 403},
		{"the same, as new browsers say it", change, "", "", append(right, "Sec-Fetch-Site", "cross-site"), 403, 403},
		{"a form", change, "", "", append(right, "Content-Type", "text/plain"), 415, 415},
		{"searching", search, "", "", nil, 200, 401},
		{"searching from elsewhere", search, "192.0.2.7:99", "192.0.2.1:6381", nil, 403, 401},
		{"another site, searching", search, "", "", append(right, "Sec-Fetch-Site", "cross-site"), 403, 403},
		{"another site, looking", look, "", "", append(right, "Sec-Fetch-Site", "cross-site"), 403, 403},
		{"a form, searching", search, "", "", append(right, "Content-Type", "text/plain"), 415, 415},
		{"a form, looking", look, "", "", append(right, "Content-Type", "text/plain"), 415, 415},
		{"through a proxy that rewrites Host", look, "192.0.2.7:99", "192.0.2.1:6381", append(right, "Origin", "http://stint.example"), 403, 200},
	} {
		for password, want := range map[string]int{"": c.open, "geheim é": c.secret} {
			x := newTester(t)
			x.do("POLICY SET api 1 1/h\nLIMIT api a")
			x.node.Password.Set([]byte(password))
			r := request("POST", c.path, `{"key": "api:a", "part": "a", "action": "reset"}`, c.headers...)
			if c.host != "" {
				r.Host = c.host
			}
			if c.from != "" {
				r.RemoteAddr = c.from
			}
			if w := x.ask(r); w.Code != want {
				t.Errorf("%s, password %q: %d %s, want %d", c.name, password, w.Code, w.Body, want)
			}
			x.node.Password.Set(nil)
			changed := x.inspect("api:a").Remaining == 1
			if want := want == 200 && c.path == change; changed != want || strings.Contains(x.log.String(), "was changed") != want {
				t.Errorf("%s, password %q: the key was changed: %v; the log: %s", c.name, password, changed, x.log)
			}
		}
	}
}

// TestWithoutProtectedModeOthersSeeKeys asks from another machine, as a browser in front of a container does.
func TestWithoutProtectedModeOthersSeeKeys(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api 1 1/h\nLIMIT api a")
	x.node.Unprotected.Store(true)
	for host, want := range map[string]int{"localhost:6381": 200, "192.0.2.1:6381": 200, "evil.example:6381": 403} {
		r := request("POST", "/api/inspect", `{"key": "api:a"}`)
		r.RemoteAddr, r.Host = "172.17.0.1:4711", host
		if w := x.ask(r); w.Code != want {
			t.Errorf("%s: %d %s, want %d", host, w.Code, w.Body, want)
		}
	}
}

// TestGuessesAreSlow has 16 clients guess at once. Meanwhile others come and go.
func TestGuessesAreSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTester(t)
		x.node.Password.Set([]byte("right"))
		begun := time.Now()
		var guessers sync.WaitGroup
		for i := range 16 {
			guessers.Go(func() {
				for n := range 100 {
					if w := x.ask(request("GET", "/api/top", "", "Authorization", fmt.Sprintf("Bearer %d", 100*i+n))); w.Code != http.StatusUnauthorized {
						t.Errorf("a guess: %d %s", w.Code, w.Body)
					}
				}
			})
		}
		for range 10 {
			time.Sleep(time.Second)
			asked := time.Now()
			if w := x.ask(request("GET", "/api/status", "")); w.Code != http.StatusOK || time.Since(asked) > 0 {
				t.Errorf("without a password: %d after %v", w.Code, time.Since(asked))
			}
			if w := x.ask(request("GET", "/api/top", "", "Authorization", "Bearer right")); w.Code != http.StatusOK || time.Since(asked) > 17*time.Second/80 {
				t.Errorf("the right password: %d after %v", w.Code, time.Since(asked))
			}
		}
		guessers.Wait()
		if took := time.Since(begun); took < 19*time.Second {
			t.Errorf("1600 guesses took %v", took)
		}
		if n := x.node.Counters.AuthFailures.Load(); n != 1600 {
			t.Errorf("%d wrong passwords are counted", n)
		}
	})
}

// TestSearchesTakeTurns: many at once would take all processors from decisions.
func TestSearchesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTester(t)
		x.work <- struct{}{} // somebody searches
		answers := make(chan *httptest.ResponseRecorder, 2)
		for _, path := range []string{"/api/keys", "/api/policies"} {
			go func() { answers <- x.ask(request("POST", path, `{"part": "a"}`)) }()
		}
		gone, leave := context.WithCancel(t.Context())
		leave()
		x.ask(request("POST", "/api/keys", `{"part": "a"}`).WithContext(gone))
		x.inspect("a")
		for _, path := range []string{"/api/status", "/api/top"} {
			if w := x.ask(request("GET", path, "")); w.Code != http.StatusOK {
				t.Errorf("%s: %d %s", path, w.Code, w.Body)
			}
		}
		synctest.Wait()
		if len(answers) > 0 {
			t.Error("two searches run at once")
		}
		<-x.work
		for range 2 {
			if w := <-answers; w.Code != http.StatusOK || w.Body.Len() == 0 {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		}
	})
}

func TestKeysOfStrangers(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api 1 1/h")
	for _, key := range []string{`<img src=x onerror=alert(1)>"'&`, "\x00\r\n\x1b[2J\u202e", "\xff\xfe\\x41", "é🦊", strings.Repeat("\xff", 4096-len("api:"))} {
		if r, err := (operate.Node{Server: x.node}).Do(t.Context(), []string{"LIMIT", "api", key}); err != nil || r[0].Kind == '-' {
			t.Fatalf("%q: %v %v", key, r, err)
		}
		shown := operate.Escape("api:" + key)
		k := x.inspect(shown)
		if k.Key.Key != shown || k.Remaining != 0 || k.Policy != "api" {
			t.Errorf("%q is shown as %+v", key, k)
		}
		if found := x.search(operate.Escape(key[:min(len(key), 512)])); len(found) != 1 || found[0].Key != shown {
			t.Errorf("%q is found as %+v", key, found)
		}
		change, _ := json.Marshal(map[string]string{"key": shown, "action": "reset"})
		if w := x.ask(request("POST", "/api/key", string(change))); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"remaining":1`) {
			t.Errorf("%q is not reset: %d %s", key, w.Code, w.Body)
		}
	}
	if lines := strings.Count(x.log.String(), "\n"); lines != 5 {
		t.Errorf("5 changes make %d lines in the log:\n%s", lines, x.log)
	}
}

// TestANodeThatWasAway fails when all that a node decided while it could not be asked is shown as one moment.
func TestANodeThatWasAway(t *testing.T) {
	begun := time.Unix(1_893_456_000, 0)
	h, away := newHistory(begun), errors.New("it does not answer")
	for i, r := range []struct {
		allowed int64
		err     error
		want    int64
	}{{100, nil, 0}, {110, nil, 10}, {0, away, 10}, {900, nil, 10}, {905, nil, 15}} {
		h.add(begun.Add(time.Duration(i)*stepLength), &statsSample{nodes: []store.NodeCounts{{Node: "b", Err: r.err, Unnamed: [2]int64{r.allowed}}}})
		if got := h.toView().Allowed; got != r.want {
			t.Errorf("after reading %d: %d allowed, want %d", i, got, r.want)
		}
	}
}

func TestARaiseHasAnyAmountAndLength(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET plan calendar-window 100 day HISTORY 3\nLIMIT plan a 7")
	x.at(24 * time.Hour)
	for _, c := range []struct {
		limit, period string
		status        int
		want          int64
		lasts         time.Duration
	}{
		{"x3", "30m", 200, 300, 30 * time.Minute},
		{"+50", "7d", 200, 350, 7 * 24 * time.Hour},
		{"+1", "", 200, 351, 0},
		{"+1", "1m", 200, 352, time.Minute},
		{"1234", "", 200, 1234, 0},
		{"BLOCK", "1h", 400, 1234, 0},
		{"", "1h", 400, 1234, 0},
		{"+9007199254740991", "", 400, 1234, 0},
		{"x2", "soon", 400, 1234, 0},
	} {
		w := x.ask(request("POST", "/api/key", `{"key": "plan:a", "action": "raise", "limit": "`+c.limit+`", "for": "`+c.period+`"}`))
		k := x.inspect("plan:a")
		if w.Code != c.status || k.Limit != c.want || max(k.Exception.UntilMs-k.TimeMs, 0) != c.lasts.Milliseconds() {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
		if p := k.Periods; len(p) != 2 || p[0].Limit != c.want || p[1].Period != "2030-01-01" || p[1].Used != 7 || p[1].Limit != 100 {
			t.Errorf("%+v: the periods are %+v", c, p)
		}
	}
}
