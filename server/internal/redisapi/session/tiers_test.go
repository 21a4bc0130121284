package session

import (
	"testing"

	"github.com/stint-dev/stint/server/internal/check"
)

func TestAForwardingNodeReportsAnUnknownTier(t *testing.T) {
	for _, lines := range [][]string{{"LIMIT quota@pro k"}, {"MULTI", "SET a@b 1", "LIMIT quota@pro k", "EXEC"}} {
		s := deciding(t)
		a := &s.server.Asker
		a.Partial = true
		a.UnknownTiers = new(check.UnknownTiers)
		send(s, "POLICY SET quota 2 1/s")
		send(s, lines...)
		if got := a.UnknownTiers.Describe(a.State); got != "policy 'quota' has no tier 'pro'" {
			t.Errorf("%q: the problem is %q", lines, got)
		}
	}
}
