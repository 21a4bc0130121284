package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// routes sends a request of some cost under a policy, named or inline, by each route.
var routes = map[string]func(t *testing.T, h *Handler, policy string, cost int) *httptest.ResponseRecorder{
	"/limit": func(_ *testing.T, h *Handler, policy string, cost int) *httptest.ResponseRecorder {
		return h.ask(fmt.Sprintf("GET /limit/%s/a?cost=%d", url.PathEscape(policy), cost))
	},
	"/v1/check": func(_ *testing.T, h *Handler, policy string, cost int) *httptest.ResponseRecorder {
		return h.postChecks(fmt.Sprintf(`{"policy":%q,"key":"a","cost":%d}`, policy, cost))
	},
	"/check":    byRule("/check"),
	"/check403": byRule("/check403"),
}

func byRule(path string) func(*testing.T, *Handler, string, int) *httptest.ResponseRecorder {
	return func(t *testing.T, h *Handler, policy string, cost int) *httptest.ResponseRecorder {
		rule := "policy: " + policy
		if words := strings.Split(policy, ":"); len(words) > 1 {
			rule = "name: own, limit: " + strings.Join(words, " ")
		}
		return withRules(t, h, fmt.Sprintf("rules: [{%s, cost: %d}]", rule, cost)).ask("GET " + path)
	}
}

func (h *Handler) postChecks(checks string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("POST", "http://localhost/v1/check", strings.NewReader(`{"checks":[`+checks+`]}`)))
	return w
}

func TestHeadersHaveTheRateAndTheNextUnit(t *testing.T) {
	for _, c := range []struct {
		spec          string
		cost          int
		policy, state string
	}{
		{"token-bucket 1000 1000/d", 1000, "q=1000;w=86400", "r=0;t=87"},
		{"token-bucket 1000 1000/d", 999, "q=1000;w=86400", "r=1;t=87"},
		{"token-bucket 1000 1000/d JITTER 50", 1000, "q=1000;w=86400", "r=0;t=87"},
		{"token-bucket 1000 1000/d SCALE 50", 500, "q=500;w=86400", "r=0;t=173"},
		{"leaky-bucket 5 1/m", 5, "q=5;w=300", "r=0;t=60"},
		{"token-bucket 10 1000/s", 1, "q=1000;w=1", "r=9;t=1"},
		{"token-bucket 10 3/s", 1, "q=12;w=4", "r=9;t=1"},
		{"fixed-window 10 100ms", 1, "q=100;w=1", "r=9;t=1"},
		{"sliding-log 10 1500ms", 1, "q=20;w=3", "r=9;t=2"},
		{"fixed-window 10 1h", 10, "q=10;w=3600", "r=0;t=1800"},
		{"sliding-window 10 1h", 10, "q=10;w=3600", "r=0;t=2160"},
	} {
		policies := []string{"api"}
		if words := strings.Fields(c.spec); len(words) == 3 {
			policies = append(policies, strings.Join(words, ":"))
		}
		for route, send := range routes {
			h := newHandler(t, "api "+c.spec)
			for _, policy := range policies {
				got := send(t, h, policy, c.cost).Header()
				if !strings.HasSuffix(got.Get("RateLimit-Policy"), `";`+c.policy) || !strings.HasSuffix(got.Get("RateLimit"), `";`+c.state) {
					t.Errorf("%s, %s (%s): %v, want %s and %s", route, policy, c.spec, got, c.policy, c.state)
				}
			}
		}
	}
}

func TestEveryRouteReturnsTheDelay(t *testing.T) {
	for route, send := range routes {
		for policy, delays := range map[string][]string{
			"leaky-bucket:3:1/m": {"0", "60000", "120000", ""}, // the last is refused
			"queue":              {"0", "60000", "120000", ""},
			"trial":              {"", ""},
			"token-bucket:3:1/m": {"", ""},
		} {
			h := newHandler(t, "queue leaky-bucket 3 1/m", "trial leaky-bucket 3 1/m SHADOW")
			h.Fields = 0 // the delay is part of the decision, whatever callers are told
			for i, want := range delays {
				w := send(t, h, policy, 1)
				if got := w.Header().Get("X-RateLimit-Delay-Ms"); got != want {
					t.Errorf("%s, %s, request %d: delay %q, want %q", route, policy, i, got, want)
				}
				if route == "/v1/check" && strings.Contains(w.Body.String(), `"delay_ms":`+want) != (want != "") {
					t.Errorf("%s, request %d: %s, want delay %q", policy, i, w.Body, want)
				}
			}
		}
	}
}

// A limit keeps its name when it moves to the front of the headers.
func TestTwoInlineLimitsHaveTwoNames(t *testing.T) {
	const checks = `{"policy":"token-bucket:5:1/s","key":"a"},{"policy":"token-bucket:1:1/m","key":"a"}`
	h := newHandler(t)
	if got := h.postChecks(checks).Header().Get("RateLimit-Policy"); got != `"token-bucket-2";q=1;w=60, "token-bucket";q=5;w=5` {
		t.Errorf("RateLimit-Policy: %s", got)
	}
	if got := h.postChecks(checks).Body.String(); !strings.Contains(got, `"violated-policies":["token-bucket-2"]`) {
		t.Errorf("the problem: %s", got)
	}
}

func TestUnauthorizedHasAChallenge(t *testing.T) {
	h := newHandler(t)
	h.Token.Set([]byte("secret"))
	for _, path := range []string{"/", "/limit/api/a", "/check", "/v1/check", EnvoyPath + "ShouldRateLimit"} {
		if w := h.ask("POST " + path); w.Code != http.StatusUnauthorized || w.Header().Get("WWW-Authenticate") != `X-Stint-Token realm="stint"` {
			t.Errorf("%s: %d %v", path, w.Code, w.Header())
		}
	}
}
