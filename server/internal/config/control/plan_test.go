package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

func TestARefusalNamesTheWayOut(t *testing.T) {
	s := newSingle(t)
	s.refuses(files(ruleOf("api")), Invalid, "apply a policies file that has it together with the rules")
	s.policySet("own", 7)
	s.makes(files(ruleOf("own")), 1, "own=7")
	s.makes(files(policies("api"), ruleOf("api")), 2, "api own=7")
	s.refuses(files(policies("web")), Invalid, "the change leaves no policy 'api' for this rule: keep the policy")
	s.o.Keyspace.Begin(0).DeletePolicy([]byte("own"))
	s.refuses(Change{Rollback: true, Confirmed: true}, Invalid, "revision 1 has no policy 'own' for this rule: go back to another")
}

func TestWarningsOfAChange(t *testing.T) {
	s := newSingle(t)
	warns := func(r *Result, want string) {
		t.Helper()
		if got := strings.Join(r.Warnings, "\n"); len(r.Warnings) != min(len(want), 1) || !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	warns(s.makes(files(policies("api")), 1, "api"), "")
	warns(s.makes(files(ruleOf("api")), 2, "api"), "")
	warns(s.makes(Change{Rollback: true, Confirmed: true}, 3, "api"), "/check answers 404")
	warns(s.makes(files("rules: []", "domain: shop\ndescriptors: []"), 4, "api"), "")
	warns(s.makes(Change{Remove: []revision.Kind{revision.Rules}, Confirmed: true}, 5, "api"), "/check answers 404")
	warns(s.makes(Change{Remove: []revision.Kind{revision.EnvoyRules}, Confirmed: true}, 6, "api"), "failure_mode_deny")
	s.o.Volatile = true
	warns(s.makes(files(policies("api")), 6, "api"), "")
	warns(s.makes(files(policies("api", "web")), 7, "api web"), "a restart forgets the revision")
}

func TestAPolicyThatComesBackIsNotNew(t *testing.T) {
	s := newSingle(t)
	s.makes(files(policies("api")), 1, "api")
	s.makes(files(policies("web")), 2, "web")
	r := s.makes(files(policies("api", "new", "web")), 3, "api new web")
	if len(r.Changes) != 2 || !strings.Contains(r.Changes[0].Consequence, "overrides and blocks") || r.Changes[1].Consequence != "" || r.NeedsConfirmation() {
		t.Errorf("%+v", r.Changes)
	}
}

func TestTheEndOfADroppedPolicyThatStillDecidesNeedsAConfirmation(t *testing.T) {
	s := newSingle(t)
	s.makes(files(policies("api", "unused"), ruleOf("api")), 1, "api unused")
	// As an adopted file can do, revision 2 drops the policy of a rule.
	if err := s.o.Keyspace.Begin(0).EditPolicies(func(set *policy.Set) error {
		return revision.Decode(set.Attachments()).Commit(set, &revision.Draft{Documents: map[revision.Kind]*revision.Document{revision.Policies: nil}})
	}); err != nil {
		t.Fatal(err)
	}
	next := func(number uint64) Change {
		q := files(fmt.Sprintf("policies: {web: {capacity: %d, rate: 1/h}}", number))
		q.Confirmed = false
		return q
	}
	for number := uint64(3); number < 34; number++ {
		s.makes(next(number), number, "web")
	}
	last := next(34)
	s.refuses(last, Unconfirmed, "api")
	last.Confirmed = true
	if r := s.makes(last, 34, "web"); len(r.Changes) != 2 || !strings.Contains(r.Changes[1].Consequence, "purged from the revision history") {
		t.Errorf("%+v", r.Changes)
	}
	s.makes(next(35), 35, "web")
}
