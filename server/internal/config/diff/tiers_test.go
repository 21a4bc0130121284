package diff_test

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/config/diff"
)

func TestChangesOfTiers(t *testing.T) {
	const tokens = "each key keeps the number of tokens that it has used."
	const billed = "calendar-window 5 month HISTORY 2"
	for _, x := range []struct{ old, next, summary, says string }{
		{"10 1/s TIER pro 100 10/s TIER free", "10 1/s TIER pro 100 600/m TIER free 10", "", ""},
		{"10 1/s", "10 1/s TIER pro 100", "changed", "The new tier pro has 100 1/s; " + tokens},
		{"10 1/s TIER pro 100", "10 2/s TIER pro 100", "changed", "The tier pro goes from 100 1/s to 100 2/s; " + tokens},
		{"10 1/s TIER pro 100", "10 1/s", "changed!", "The tier pro is dropped, so its callers get the policy's own 10 1/s in place of 100 1/s; each key keeps the fraction"},
		{"calendar-window 5 month TIER pro 50", "calendar-window 5 month TIER pro 60", "changed", "The tier pro goes from 50 month to 60 month; each key keeps its count."},
		{"10 1/m TIER free TIER pro 100", "10 1/m TIER pro 100", "changed", "The tier free is dropped: its callers keep 10 1/m, but are reported as naming an unknown tier"},
		{billed, billed + " TIER pro 50 SOFT TIER all UNLIMITED", "changed", "The new tier all has no limit; the new tier pro has a soft 50 month"},
		{billed + " TIER pro 50", billed + " TIER pro 50 SOFT", "changed!", "from 50 month to a soft 50 month, so what its callers use beyond that from now on is allowed as overage"},
		{billed + " TIER pro 50 SOFT", billed + " TIER pro 40 SOFT", "changed!", "is allowed as overage"},
		{billed + " TIER pro 50 SOFT", billed + " TIER pro 60 SOFT", "changed", "from a soft 50 month to a soft 60 month;"},
		{billed + " TIER pro 50 SOFT", billed + " TIER pro 50", "changed!", "so its callers are denied at that limit"},
		{billed + " TIER pro 50 SOFT", billed + " TIER pro UNLIMITED", "changed!", "to no limit, so its callers are never denied, and have no overage"},
		{billed + " TIER pro SOFT", billed, "changed!", "the policy's own 5 month in place of a soft 5 month"},
		{"10 1/m TIER free", "5 1/m", "changed!", "the policy's own 5 1/m in place of 10 1/m"},
	} {
		got := compare(diff.Config{Policies: []policy.Policy{parse("q", x.old)}}, diff.Config{Policies: []policy.Policy{parse("q", x.next)}})
		if summary(got) != x.summary || (got != nil && !says(got, x.says)) {
			t.Errorf("%s → %s: %+v", x.old, x.next, got)
		}
	}
}

func TestAnotherTierResetsNoCounter(t *testing.T) {
	for _, x := range []struct{ old, next, want string }{
		{"q", "q@pro", "changed"},
		{"q@pro", "q@team", "changed"},
		{"q@pro", "other@pro", "changed!"},
		{"q", "{header: X-Plan, map: {pro: q@pro}, default: q@free}", "changed"},
		{"{header: X-Plan, map: {pro: q-pro}, default: q}", "{header: X-Plan, map: {pro: q@pro}, default: q}", "changed!"},
	} {
		requests := func(named string) diff.Config {
			return diff.Config{Requests: handler(t, "{policy: "+named+"}").Rules.Rules()}
		}
		if got := compare(requests(x.old), requests(x.next)); summary(got) != x.want || resets(got) != got[0].Confirm {
			t.Errorf("%s → %s: %+v", x.old, x.next, got)
		}
	}
	descriptors := func(named string) diff.Config {
		return diff.Config{Envoy: shop(t, "{key: user, policy: "+named+"}")}
	}
	if got := compare(descriptors("q"), descriptors("q@pro")); summary(got) != "changed" || resets(got) {
		t.Errorf("in an Envoy file: %+v", got)
	}
}
