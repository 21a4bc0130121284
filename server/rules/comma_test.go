package rules

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/revision"
)

func TestErrorsNameACommaInANumber(t *testing.T) {
	const envoy = "domain: d\ndescriptors:\n- key: a\n  rate_limit: "
	for _, c := range []struct {
		kind       revision.Kind
		text, want string
	}{
		{revision.Policies, "policies:\n  a: {fixed-window: {limit: 100,000, period: 1m}}", "f:2:29: YAML splits '100,000' at the comma"},
		{revision.Policies, "policies:\n  a: {capacity: 1,000,000, rate: 1/s}", "splits '1,000,000'"},
		{revision.Policies, "policies:\n  a: {capacity: 1, 000, rate: 1/s}", "splits '1,000'"},
		{revision.Policies, "policies:\n  a: {capacity: 1, rate: 1,5/s}", "splits '1,5/s'"},
		{revision.Policies, "policies:\n  a: {capacity: 1, rate: 1/s, tiers: {pro: {capacity: 1,00,000}}}", "splits '1,00,000'"},
		{revision.Policies, `{"policies": {"a": {"capacity": 2,500, "rate": "1/s"}}}`, "splits '2,500'"},
		{revision.Rules, "rules:\n- {limit: fixed-window 1,000 1h}", "splits 'fixed-window 1,000 1h'"},
		{revision.Rules, "rules:\n- {policy: a, cost: 1,000}", "splits '1,000'"},
		{revision.Rules, "rules:\n- {policy: a, match: {ip: 10.0.0.1,10.0.0.2}}", "unknown key '10.0.0.2'"},
		{revision.EnvoyRules, envoy + "{unit: day, requests_per_unit: 1,000,000}", "splits '1,000,000'"},
	} {
		_, err := Parse(c.kind, []revision.File{{Name: "f", Text: []byte(c.text)}})
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want only %q", c.text, err, c.want)
		}
	}
}
