package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/rules"
)

func (h *Handler) expectRuleCounts(t *testing.T, want string) {
	t.Helper()
	var counts []string
	for _, rule := range (&rules.Catalog{Requests: h.Rules}).Describe() {
		for result := range rules.NumResults {
			if n := rule.Decisions[result].Load(); n > 0 {
				counts = append(counts, fmt.Sprint(rule.Name, ":", result, "=", n))
			}
		}
	}
	if got := strings.Join(counts, " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestEachRuleCountsItsOwnDecisions(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: keyless, key: header:X-Key, no-key: pass, limit: fixed-window 1 1h}
- {name: excluded, except: {path: /a}, limit: fixed-window 1 1h}
- {name: wide, limit: fixed-window 9 1h}
- {name: tight, limit: fixed-window 2 1h}
- {name: trial, limit: fixed-window 1 1h, shadow: true}
- {name: typo, policy: missing, fail: open}
- {name: last, limit: fixed-window 9 1h}`)
	for range 5 {
		h.ask("GET /check/a")
	}
	h.expectRuleCounts(t, "wide:allowed=5 tight:allowed=2 tight:denied=3 trial:allowed=1 trial:shadow=4 typo:undecided=5 last:allowed=5")
}

func TestAMissingKeyIsADenialOfItsRule(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: unchecked, limit: fixed-window 9 1h}
- {name: trial, key: header:X-Key, no-key: refuse, limit: fixed-window 9 1h, shadow: true}
- {name: key, key: header:X-Key, no-key: refuse, limit: fixed-window 9 1h}`)
	h.ask("GET /check/a")
	h.expectRuleCounts(t, "trial:shadow=1 key:denied=1")
}

func TestRulesCountInAnOutage(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: default, match: {path: [/error, /closed]}, limit: fixed-window 2 1h}
- {name: open, match: {path: /open}, limit: fixed-window 2 1h, fail: open}
- {name: closed, match: {path: /closed}, limit: fixed-window 2 1h, fail: closed}
- {name: local, match: {path: /local}, limit: fixed-window 2 1h, fail: local}`)
	h.cutOff(store.NotApplied, policy.FailError)
	for path := range strings.FieldsSeq("error open closed local local") {
		h.ask("GET /check/" + path)
	}
	h.expectRuleCounts(t, "default:undecided=2 open:undecided=1 closed:denied=1 local:allowed=1 local:denied=1")
}
