package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stint-dev/stint/server/internal/command"
)

var billingPolicies = []string{"tokens 100 1/d", "budget calendar-window 1000 month HISTORY 3", "jobs concurrency 1 30s", "queue leaky-bucket 5 1/s"}

// send posts a body in which ' stands for ", with header fields as names and values in turn.
func (h *Handler) send(path, body string, fields ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "http://localhost"+path, strings.NewReader(strings.ReplaceAll(body, "'", `"`)))
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	h.ServeHTTP(w, r)
	return w
}

// bodyOf makes a body from options and checks like "tokens 5, jobs", all for the key k.
func bodyOf(options, checks string) string {
	var all []string
	for check := range strings.SplitSeq(checks, ", ") {
		name, rest, _ := strings.Cut(check, " ")
		if lease, ok := strings.CutPrefix(rest, "lease="); ok {
			rest = ",'lease':'" + lease + "'"
		} else if rest != "" {
			rest = ",'cost':" + rest
		}
		all = append(all, "{'policy':'"+name+"','key':'k'"+rest+"}")
	}
	return "{" + strings.TrimPrefix(options+",", ",") + "'checks':[" + strings.Join(all, ",") + "]}"
}

// summary has the status, the code, and for each limit whether it is settled, or its reason, grant and remainder.
func summary(t *testing.T, w *httptest.ResponseRecorder) string {
	var r struct {
		Code, Detail string
		Limits       []struct {
			Reason             string
			Granted, Remaining int64
			Settled            *bool
		}
	}
	if err := json.Unmarshal(w.Body.Bytes(), &r); err != nil {
		t.Fatal(err, w.Body)
	}
	s := strings.TrimSpace(fmt.Sprint(w.Code, " ", r.Code))
	for _, l := range r.Limits {
		if l.Settled != nil {
			s += fmt.Sprint(" ", *l.Settled)
		} else {
			s += fmt.Sprintf(" %s:%d:%d", l.Reason, l.Granted, l.Remaining)
		}
	}
	if w.Code == 400 {
		s += " " + r.Detail
	}
	return s
}

func TestCheckAndSettle(t *testing.T) {
	const a, b, peek, force, atMost = "'id':'a'", "'id':'b','ttl':'10m'", "'mode':'peek'", "'mode':'force'", "'mode':'at_most'"
	for name, steps := range map[string][][4]string{
		"once": {
			{"check", b, "tokens 50, budget 50", "200 ok:50:50 ok:50:950"},
			{"check", b, "tokens 50, budget 50", "200 repeat:50:50 repeat:50:950"},
			{"check", b, "tokens 5, budget 50", "409 cost_mismatch"},
			{"check", a, "tokens 51, budget 51", "429 quota:0:50 ok:0:950"},
			{"settle", a, "tokens 0", "200 false"},
			{"settle", b, "tokens 30, budget", "400 the final cost under policy 'budget' is missing"},
			{"settle", b, "tokens 32, budget 70", "200 true true"},
			{"settle", b, "tokens 32.0, budget 7e1, queue 1", "409 unknown_id true true false"},
			{"settle", b, "tokens 32, budget 70, queue 0", "200 true true false"},
			{"settle", b, "tokens 31", "409 already_settled"},
			{"check", b, "tokens 50, budget 50", "409 already_settled"},
			{"check", "", "tokens, budget", "200 ok:1:67 ok:1:929"},
		},
		"leases": {
			{"check", a, "jobs, tokens 5", "200 ok:1:0 ok:5:95"},
			{"check", b, "jobs", "429 quota:0:0"},
			{"settle", a, "jobs, tokens 0", "200 true true"},
			{"settle", a, "jobs, tokens 0", "200 true true"},
			{"check", b, "jobs lease=x, tokens", "200 ok:1:0 ok:1:99"},
			{"settle", b, "jobs", "200 false"},
			{"settle", "", "jobs lease=x", "200 true"},
			{"check", peek, "jobs", "200 ok:0:1"},
			{"check", "", "tokens lease=x", "400 policy 'tokens' does not limit concurrency"},
			{"settle", "", "tokens lease=b", "400 the final cost"},
		},
		"peek": {
			{"check", peek + "," + a, "tokens 100, budget", "200 ok:0:100 ok:0:1000"},
			{"check", peek, "tokens 60, budget, tokens 60", "429 quota:0:100 ok:0:1000 quota:0:100"},
			{"check", a, "tokens 100", "200 ok:100:0"},
		},
		"force": {
			{"check", force, "tokens 5, nobody", "400 unknown policy"},
			{"check", force, "tokens 5, queue", "400 option FORCE does not work"},
			{"check", force + "," + a, "tokens 60, budget 5, tokens 60", "200 ok:60:-20 ok:5:995 ok:60:-20"},
			{"check", force + "," + a, "tokens 60, budget 5, tokens 60", "200 repeat:60:-20 repeat:5:995 repeat:60:-20"},
			{"settle", force + "," + a, "tokens 10, budget 5, tokens 10", "200 true true true"},
			{"check", "", "tokens", "200 ok:1:79"},
		},
		"force with an error": {
			{"check", force + "," + a, "tokens 5", "200 ok:5:95"},
			{"check", force + "," + a, "budget 5, tokens 6, fixed-window:9:1h 5", "409 cost_mismatch"},
			{"settle", a, "tokens 5", "200 true"},
			{"check", force + "," + a, "budget 5, tokens 5", "409 already_settled"},
			{"check", force, "budget 5, tokens 9007199254740991, tokens 1", "400 invalid cost"},
			{"check", peek + "," + a, "budget, fixed-window:9:1h", "200 ok:0:1000 ok:0:9"},
		},
		"at most": {
			{"check", atMost, "tokens 0", "200 ok:0:100"},
			{"check", atMost, "tokens 70", "200 ok:70:30"},
			{"check", atMost + "," + a, "tokens 70", "200 ok:30:0"},
			{"check", atMost + "," + a, "tokens 70", "200 repeat:30:0"},
			{"check", atMost, "tokens 70", "429 quota:0:0"},
		},
		"repeated checks": {
			{"check", "'checks':[{'policy':'tokens','key':'k','cost':0}]", "budget", "200 ok:0:100 ok:1:999"},
			{"check", "'Checks':[{'policy':'tokens','key':'k','cost':7}]", "budget 0", "200 ok:7:93 ok:0:999"},
			{"check", "'checks':[{'policy':'tokens','key':'k','cost':0}]," + a, "budget", "400 the member checks is repeated"},
			{"settle", "'checks':[{'policy':'tokens','key':'k','cost':0}]", "jobs lease=x", "400 the member checks is repeated"},
		},
		"maximum wait": {
			{"check", "'max_wait':'0s'", "queue, tokens", "200 ok:1:4 ok:1:99"},
			{"check", "'max_wait':'999ms'," + b, "queue, tokens", "429 quota:0:4 ok:0:99"},
			{"check", "'max_wait':'999ms'," + peek, "queue, tokens", "429 quota:0:4 ok:0:99"},
			{"check", "'max_wait':'1s'," + b, "queue, tokens", "200 ok:1:3 ok:1:98"},
		},
		"invalid": {
			{"check", "'id':''", "tokens", "400 invalid id ''"},
			{"check", "'id':'" + strings.Repeat("é", 65) + "'", "tokens", "400 invalid id"},
			{"check", "'id':'\xff'", "tokens", "400 invalid id"},
			{"check", `'id':'\ud800'`, "tokens", "400 invalid id"},
			{"check", "'checks':{}", "tokens", "400 invalid checks: want a list of objects"},
			{"check", "", "jobs 1,'lease':7", "400 invalid checks.lease: want a string"},
			{"check", "'id':7", "tokens", "400 invalid id: want a string"},
			{"check", "'ttl':'1m'", "tokens", "400 ttl needs an id"},
			{"check", a + ",'ttl':'25h'", "tokens", "400 invalid ttl '25h': want at most 24h"},
			{"check", a + ",'ttl':600", "tokens", `400 invalid ttl: want a string like "10m"`},
			{"check", "'max_wait':'-1s'", "queue", "400 invalid max_wait"},
			{"check", "'mode':'shadow'", "tokens", "400 invalid mode"},
			{"check", atMost, "tokens, budget", "400 mode at_most takes one check"},
			{"settle", "", "tokens 1", "400 the id is missing"},
			{"settle", a, "tokens -1", "400 invalid cost '-1' in checks[0]: want 0 or more"},
			{"settle", a, "tokens 1.5", "400 invalid cost '1.5' in checks[0]: want a whole number"},
			{"settle", a, "tokens null", "400 the final cost"},
			{"settle", a, "tokens 9007199254740991, tokens 1", "400 invalid cost"},
			{"settle", a, " 1", "400 checks[0] needs a policy"},
			{"settle", a + "," + peek, "tokens 1", "400 mode peek"},
			{"check", "'mode':'force'", "tokens 5, budget null", "400 invalid cost null in checks[1]"},
			{"check", a + ",'mode':'force'", "tokens 5,'cost': null ", "400 invalid cost null in checks[0]"},
			{"check", "'id':null,'ttl':null,'mode':null,'max_wait':null", "tokens", "200 ok:1:99"},
		},
		"the default cost": {
			{"check", "", "tokens null", "200 ok:1:99"},
			{"check", a, "tokens null", "200 ok:1:98"},
			{"check", atMost, "tokens null", "200 ok:1:97"},
			{"check", "'mode':'force'", "tokens", "200 ok:1:96"},
			{"check", "'id':'b'", "jobs null", "200 ok:1:0"},
			{"settle", "'id':'b'", "jobs null", "200 true"},
		},
	} {
		h := newHandler(t, billingPolicies...)
		for _, s := range steps {
			w := h.send("/v1/"+s[0], bodyOf(s[1], s[2]))
			if got := summary(t, w); got != s[3] && (w.Code != 400 || !strings.HasPrefix(got, s[3])) {
				t.Errorf("%s: %q: %s, want %s", name, s[:3], got, s[3])
			}
		}
	}
}

func TestUsageOverHTTP(t *testing.T) {
	h := newHandler(t, billingPolicies...)
	h.ask("GET /limit/budget/a+b&c?cost=7")
	const want = `{"policy":"budget","key":"a+b\u0026c","periods":[{"period":"2030-01-01","start_ms":1893456000000,"end_ms":1896134400000,"used":7,"limit":1000,"remaining":993,"exempt":0,` +
		`"granted":0,"overage":0,"settled":0,"kept":0}]}` + "\n"
	if w := h.ask("GET /v1/usage?policy=budget&key=a%2Bb%26c"); w.Body.String() != want || w.Header().Get("Cache-Control") != "no-store" {
		t.Errorf("%v %s", w.Header(), w.Body)
	}
	for query, want := range map[string]string{
		"policy=budget": "one key", "policy=budget&key=a&key=b": "one key", "policy=budget&key=a&period=1": "nothing else", "policy=budget&key=%zz": "percent-encoded",
		"policy=budget&key=": "invalid key", "policy=tokens&key=a": "calendar-window", "policy=nobody&key=a": "unknown policy",
	} {
		if w := h.ask("GET /v1/usage?" + query); w.Code != 400 || !strings.Contains(detail(t, w), want) {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
}

// Gateways pass on the path, the query, the headers and perhaps the body of their callers.
func TestCallersChooseNoIDOrMode(t *testing.T) {
	const query = "?id=a&ttl=1h&mode=peek&lease=a"
	fields := []string{"X-Request-Id", "a", "Idempotency-Key", "a", "Id", "a", "Mode", "peek", "X-Forwarded-Uri", "/v1/settle" + query}
	for _, path := range []string{"/check" + query, "/check403" + query, "/check/v1/check" + query, "/check/../v1/settle", "/check/%2e%2e/v1/check", "/limit/two/k", "/limit/two/../../v1/settle"} {
		h := withRules(t, newHandler(t, "two 2 1/d"), "rules: [{policy: two}]")
		for _, want := range []string{`"two";r=1`, `"two";r=0`} {
			if w := h.send(path, bodyOf("'id':'a'", "two 0"), fields...); !strings.HasPrefix(w.Header().Get("RateLimit"), want) {
				t.Errorf("%s: %d %v, want %s", path, w.Code, w.Header(), want)
			}
		}
	}
	h := newHandler(t, "two 2 1/d")
	for _, target := range []string{"two/k?id=a", "two/k?mode=peek", "two/k?lease=a", "fixed-window:2:1h/k?lease=a"} {
		if w := h.ask("GET /limit/" + target); w.Code != 400 {
			t.Errorf("%s: %d", target, w.Code)
		}
	}
	for _, want := range []string{"200 ok:1:1", "200 ok:1:0"} {
		if got := summary(t, h.send("/v1/check"+query, bodyOf("", "two"), fields...)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestWebPagesSettleAndForceNothing(t *testing.T) {
	h := newHandler(t, billingPolicies...)
	for path, options := range map[string]string{"/v1/settle": "'id':'a'", "/v1/check": "'mode':'force'"} {
		for name, value := range map[string]string{"Origin": "http://page.example", "Sec-Fetch-Site": "cross-site"} {
			if w := h.send(path, bodyOf(options, "tokens 1"), name, value); w.Code != 403 {
				t.Errorf("%s with %s: %d", path, name, w.Code)
			}
		}
	}
	if w := h.ask("GET http://page.example/v1/usage?policy=budget&key=k"); w.Code != 403 {
		t.Errorf("usage under a page's own name: %d", w.Code)
	}
}

func TestBodiesSavedOnWindows(t *testing.T) {
	text := "\ufeff" + bodyOf("'id':'é'", "tokens 5") + "\r\n"
	var wide []byte
	for _, u := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	h := newHandler(t, billingPolicies...)
	if got := summary(t, h.send("/v1/check", text)); got != "200 ok:5:95" {
		t.Error(got)
	}
	for _, body := range [][]byte{wide, wide[2:]} {
		if w := h.send("/v1/check", string(body)); w.Code != 400 || !strings.Contains(w.Body.String(), "send JSON as UTF-8") {
			t.Errorf("UTF-16 gives %d: %s", w.Code, w.Body)
		}
	}
}

// FuzzBody: no body looks like an outage or an old node, and none without an ID passes as a repeat.
func FuzzBody(f *testing.F) {
	h := newHandler(f, billingPolicies...)
	for _, options := range []string{"", "'id':'TTL','ttl':'1m','max_wait':'0'", "'mode':'force','id':'FROM'", "'mode':'peek'", "'mode':'at_most'", "'checks':[{'policy':'budget','key':'\xfc','cost':1e1}]"} {
		for _, checks := range []string{"tokens 5", "queue, jobs lease=ID, budget 0", "tokens, TTL, fixed-window:1:1s 2", "tokens, ID", "tokens, ID, tokens, id", "MAXWAIT"} {
			f.Add(bodyOf(options, checks))
		}
	}
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range []string{"/v1/check", "/v1/check", "/v1/settle"} {
			limits, terms, err := parseBody([]byte(strings.ReplaceAll(body, "'", `"`)), path == "/v1/settle")
			w := h.send(path, body)
			got := summary(t, w)
			if w.Code >= 500 || (err != nil && w.Code != 400) || len(limits) > command.MaxLimits || (w.Code == 200 && terms.ID == "" && strings.Contains(got, "repeat")) {
				t.Errorf("%s %s: %d %s", path, body, w.Code, w.Body)
			}
		}
	})
}

func TestEnvoyTakesNoIDFromHeaders(t *testing.T) {
	h := withAllRoutes(t)
	fields := []string{"X-Request-Id", "a", "Idempotency-Key", "a", "Content-Type", "application/grpc"}
	const inJSON = "{'domain':'shop','descriptors':[{'entries':[{'key':'user','value':'a'}]},{'entries':[{'key':'id','value':'a'}]}]}"
	h.send(callPath, envoyCall, fields...)
	if second, third := h.send("/json", "\ufeff"+inJSON, fields...), h.send("/json", inJSON, fields...); second.Code != 200 || third.Code != 429 {
		t.Errorf("under a limit of 2: %d, then %d", second.Code, third.Code)
	}
	if n := h.Asker.State.ReceiptStats().Stored; n != 0 {
		t.Errorf("%d receipts", n)
	}
}
