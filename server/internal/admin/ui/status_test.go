package ui

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/check"
)

func TestStatusShowsUsageGapsAndKeys(t *testing.T) {
	x := newTester(t)
	x.node.Keyspace = func() engine.Stats { return engine.Stats{OpenGaps: 1, Keys: [engine.Databases]int64{2, 3}} }
	s := x.currentStatus()
	if s.Keys != 5 || len(s.Problems) != 1 || !strings.Contains(s.Problems[0].Text, "stint gaps") {
		t.Errorf("%d keys and the problems %+v, want 5 keys and a usage gap", s.Keys, s.Problems)
	}
}

func TestStatusShowsAnUnknownPolicyWithoutItsName(t *testing.T) {
	x := newTester(t)
	x.node.Asker.Errors.UnknownPolicies = new(check.UnknownPolicies)
	x.node.Asker.Errors.UnknownPolicies.NoteError("ERR unknown policy 'sk_secret'")
	body := x.ask(request("GET", "/api/status", "")).Body.String()
	if !strings.Contains(body, "a policy that does not exist") || strings.Contains(body, "sk_secret") {
		t.Errorf("want the problem without the name: %s", body)
	}
}
