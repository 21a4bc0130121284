package ui

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

func TestAnOmittedPolicyDoesNotNameTheFileAsItsSource(t *testing.T) {
	x := newTester(t)
	x.node.PolicyAt = func(string) string { return "p.yaml:2" }
	all := revision.DecodePolicies("listed token-bucket 5 1/h\nlost token-bucket 5 1/h\n")
	tx := x.node.Asker.State.Begin(0)
	err := tx.EditPolicies(func(set *policy.Set) error {
		err := set.Revise(all, "hash", 1)
		revision.MarkOmitted(set, all[1:])
		return err
	})
	tx.End()
	if err != nil {
		t.Fatal(err)
	}
	list := get[policyList](x, "/api/policies?sort=name").Policies
	if list[0].Source != "p.yaml:2" || list[1].Source != "omitted from the policies file" {
		t.Errorf("%q and %q", list[0].Source, list[1].Source)
	}
}
