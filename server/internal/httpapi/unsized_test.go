package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnUnsizedBodyGets411AndChargesNothing(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: requests, key: all, limit: fixed-window 9 1h}
- {name: bytes, key: all, cost: 'header:content-length', limit: fixed-window 1000 1h}`)
	for _, fields := range [][]string{
		{forwardedLength, "chunked"},
		{forwardedLength, "Chunked"},
		{forwardedLength, "gzip, CHUNKED"},
		{forwardedLength, "1", forwardedLength, "chunked"},
		{forwardedLength, "chunked", "Content-Length", "1"}, // a gateway may forward only the beginning of a body
	} {
		var w *httptest.ResponseRecorder
		cause := causesOf(t, h, func() { w = h.ask("POST /check/a", fields...) }) // it asks twice
		if w.Code != http.StatusLengthRequired || !strings.Contains(detail(t, w), "Content-Length") || cause != "" {
			t.Errorf("%q: status %d, the cause %q and the body %s", fields, w.Code, cause, w.Body)
		}
	}
	h.expectRuleCounts(t, "bytes:denied=10")
	told := h.ask("POST /check/a", forwardedLength, "700").Header().Get("RateLimit")
	if !strings.Contains(told, `"requests";r=8;`) || !strings.Contains(told, `"bytes";r=300;`) {
		t.Errorf("the first sized upload gets RateLimit: %s", told)
	}
}

func TestACostFromTheForwardedLengthRejectsAnUnsizedBody(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{cost: 'header:x-forwarded-content-length', limit: fixed-window 1000 1h}]")
	h.expectStatuses(t, forwardedLength, "411 chunked", "411 1|chunked", "200 700", "429 700")
}

func TestNginxGetsThe411InHeaders(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{cost: 'header:Content-Length', limit: fixed-window 1000 1h}]")
	w := h.ask("GET /check403", forwardedLength, "chunked")
	status, body := w.Header().Get("X-Error-Status"), w.Header().Get("X-Error-Body")
	if w.Code != http.StatusForbidden || status != "411" || !strings.Contains(body, `"status":411`) || body+"\n" != w.Body.String() {
		t.Errorf("status %d, X-Error-Status %q, X-Error-Body %q, body %q", w.Code, status, body, w.Body)
	}
}

func TestOnlyAnEnforcedRuleThatChargesByLengthRejectsAnUnsizedBody(t *testing.T) {
	const byLength = "cost: 'header:Content-Length', "
	for _, c := range []struct{ rule, counts string }{
		{"policy: enforced", "r:allowed=1"},
		{"policy: enforced, cost: 'header:X-Cost'", "r:allowed=1"},
		{"policy: enforced, cost: 'header:X-Forwarded-Content-Length', shadow: true", "r:shadow=1"},
		{byLength + "policy: enforced, match: {path: /b}", ""},
		{byLength + "policy: enforced, except: {path: /a}", ""},
		{byLength + "policy: enforced, key: header:X-User, no-key: pass", ""},
		{byLength + "policy: enforced, shadow: true", "r:shadow=1"},
		{byLength + "policy: trial", "r:shadow=1"},
	} {
		h := newHandler(t, "enforced fixed-window 1000 1h", "trial fixed-window 1000 1h SHADOW")
		withRules(t, h, "rules: [{name: r, "+c.rule+"}]")
		if w := h.ask("POST /check/a", forwardedLength, "chunked"); w.Code != http.StatusOK {
			t.Errorf("%s: status %d", c.rule, w.Code)
		}
		h.expectRuleCounts(t, c.counts)
	}
}
