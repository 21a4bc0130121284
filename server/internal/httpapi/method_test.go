package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/httpmatch"
)

func TestGetIncludesHead(t *testing.T) {
	h := newHandler(t)
	for rule, outcomes := range map[string]map[string]string{
		"match: {method: GET}":                         {"p:all": "GET HEAD head", "unmatched": "POST"},
		"match: {method: '^(get|put)$'}":               {"p:all": "GET HEAD PUT", "unmatched": "POST"},
		"match: {method: HEAD}":                        {"p:all": "HEAD", "unmatched": "GET"},
		"except: {method: GET}":                        {"excluded": "GET HEAD", "p:all": "POST get head"},
		"except: {method: HEAD}":                       {"excluded": "HEAD", "p:all": "GET"},
		"match: {method: GET}, except: {method: HEAD}": {"excluded": "HEAD", "p:all": "GET"},
	} {
		wantMethodOutcomes(t, withRules(t, h, "rules: [{policy: p, key: all, "+rule+"}]"), rule, outcomes)
	}
}

func TestHeadAndOtherCasesGetNoCounterOfTheirOwn(t *testing.T) {
	h := newHandler(t)
	for rule, outcomes := range map[string]map[string]string{
		"key: method":                               {"p:method=GET": "GET gEt HEAD Head", "p:method=POST": "POST post"},
		"key: [method, ip]":                         {"p:method(3)=GET ip=192.0.2.1": "GET HEAD"},
		"key: 'header:X-User', no-key: method":      {"p:method=GET": "GET HEAD"},
		"key: method, match: {method: [GET, HEAD]}": {"p:method=GET": "GET HEAD"},
		"key: method, match: {method: [HEAD, PUT]}": {"p:method=HEAD": "HEAD head", "p:method=PUT": "PUT"},
	} {
		wantMethodOutcomes(t, withRules(t, h, "rules: [{policy: p, "+rule+"}]"), rule, outcomes)
	}
}

// wantMethodOutcomes checks each outcome with each of its methods, which are separated by spaces.
func wantMethodOutcomes(t *testing.T, h *Handler, rule string, outcomes map[string]string) {
	t.Helper()
	for want, methods := range outcomes {
		for method := range strings.FieldsSeq(methods) {
			if got := h.outcome("/", "X-Forwarded-Method", method); got != want {
				t.Errorf("under %s, %s is %s, want %s", rule, method, got, want)
			}
		}
	}
}

func TestHeadIsDeniedByASpentGetRuleUnderItsFormerName(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{match: {method: GET, path: /report}, limit: sliding-log 1 1h}]")
	if got := fmt.Sprint(h.ask("GET /check/report").Code, h.ask("HEAD /check/report").Code); got != "200 429" {
		t.Errorf("GET and then HEAD get %s", got)
	}
	rule := h.Rules.Rules()[0]
	const want = "@sliding-log-e4a4640d, GET /report, GET /report"
	if got := rule.Counter + ", " + rule.Scope + ", " + rule.Origin.Match; got != want {
		t.Errorf("the counter, scope and label are %s, want %s", got, want)
	}
}

func TestAnExclusionOfGetCoversARuleForHead(t *testing.T) {
	get, head := []string{"GET"}, []string{"HEAD"}
	for _, c := range []struct {
		except, match []string
		covers        bool
	}{
		{get, head, true},
		{get, []string{"GET", "HEAD"}, true},
		{head, get, false},
	} {
		except, match := httpmatch.Condition{Methods: c.except}, httpmatch.Condition{Methods: c.match}
		if except.Covers(&match) != c.covers {
			t.Errorf("%+v is wrong", c)
		}
	}
}
