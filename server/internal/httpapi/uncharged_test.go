package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// The path of a request selects the failure modes of its limits.
const rulesByMode = `rules:
- {name: error, match: {path: /*error*}, limit: fixed-window 10 1h}
- {name: open, match: {path: /*open*}, limit: fixed-window 10 1h, fail: open}
- {name: closed, match: {path: /*closed*}, limit: fixed-window 10 1h, fail: closed}
- {name: local, match: {path: /*local*}, limit: fixed-window 10 1h, fail: local}
- {name: shadow, match: {path: /*shadow*}, policy: watched}
- {name: blocked, match: {path: /*blocked*}, key: header:X-User, policy: tokens}`

var policiesByMode = []string{"tokens fixed-window 10 1h", "watched fixed-window 10 1h SHADOW FAIL local"}

// summarizeRetry returns the status of a check and its unchargedHeader, on which /check and /check403 must agree.
func summarizeRetry(t *testing.T, h *Handler, path string) string {
	t.Helper()
	headers := []string{"X-Forwarded-Uri", path, "X-User", "mallory"}
	w, nginx := h.ask("GET /check", headers...), h.ask("GET /check403", headers...)
	if w.Header().Get(unchargedHeader) != nginx.Header().Get(unchargedHeader) {
		t.Errorf("%s: /check responds with %v, but /check403 with %v", path, w.Header(), nginx.Header())
	}
	return strings.TrimSpace(fmt.Sprint(nginx.Code, " ", nginx.Header().Get(unchargedHeader)))
}

func TestOnlyAnUncharged503InvitesARetry(t *testing.T) {
	for _, c := range []struct {
		outcome    store.Outcome
		serving    bool
		path, want string
	}{
		{store.NotApplied, false, "/error", "503 1"},
		{store.NotApplied, false, "/closed", "503 1"},
		{store.NotApplied, false, "/error-open", "503 1"},
		{store.NotApplied, false, "/closed-local", "503 1"}, // a denial only peeks at the share
		{store.NotApplied, false, "/error-local", "503"},
		{store.NotApplied, false, "/error-shadow", "503"},
		{store.NotApplied, false, "/open", "200"},
		{store.NotApplied, false, "/local", "200"},
		{store.NotApplied, false, "/error-blocked", "403"},
		{store.NotApplied, true, "/error", "503"}, // an overload
		{store.NotApplied, true, "/closed", "503"},
		{store.Unknown, false, "/error", "503"},
		{store.Unknown, false, "/closed", "503"},
		{store.Unknown, false, "/local", "503"},
	} {
		h := withRules(t, newHandler(t, policiesByMode...), rulesByMode)
		h.command(t, "OVERRIDE SET tokens header:X-User=mallory BLOCK", false)
		h.cutOff(c.outcome, policy.FailError)
		h.Asker.Serving = func() bool { return c.serving }
		got := summarizeRetry(t, h, c.path)
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
		if got != "503 1" {
			continue
		}
		if left := h.ask("GET /check/local").Header().Get("RateLimit"); !strings.Contains(left, ";r=4;") {
			t.Errorf("%+v: the next request finds the share charged: %s", c, left)
		}
	}
}

func TestANodeThatMustNotDecideInvitesARetry(t *testing.T) {
	reason := func() string { return "a reason" }
	for name, set := range map[string]func(*Handler){
		"excluded":          func(h *Handler) { h.Asker.Excluded = reason },
		"provisional rules": func(h *Handler) { h.Asker.Provisional = reason },
	} {
		h := withRules(t, newHandler(t, policiesByMode...), rulesByMode)
		h.cutOff(store.Decided, policy.FailError)
		h.Asker.Serving = func() bool { return true }
		set(h)
		if got := summarizeRetry(t, h, "/error"); got != "503 1" {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
