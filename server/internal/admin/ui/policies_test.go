package ui

import (
	"strings"
	"testing"
)

func TestAPolicyShowsItsWarningAndItsChecksInShadowMode(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET trial fixed-window 1 3650d\nLIMIT trial k\nLIMIT trial k\nLIMIT trial k SHADOW\nLIMIT trial k SHADOW")
	p := get[policyList](x, "/api/policies").Policies[0]
	if sum(p.Refused) != 3 || sum(p.Shadowed) != 2 || !strings.Contains(p.Warning, "on 2039-12-15") {
		t.Errorf("%+v", p)
	}
}
