package envoy

import (
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const budgetRules = `
domain: ai
descriptors:
- {key: user, policy: budget}
- {key: tier, policy: budget@pro}
- {key: quota, policy: budget, quota_mode: true}
- {key: trial, policy: budget, shadow_mode: true}
- {key: unforced, policy: budget, force: false}
- {key: forced, policy: billed, force: true}
- {key: billed, policy: billed}
- {key: nothing, policy: nothing}
`

// newBudgetService has rules that no revision manages, like a sidecar with its own file.
func newBudgetService(t *testing.T) *service {
	return newService(t, budgetRules, "budget calendar-window 1000 month TIER pro 2000",
		"billed calendar-window 1000 month HISTORY 1", "nothing calendar-window 0 month")
}

func withHits(text string, hits uint64) []*common.RateLimitDescriptor {
	all := descriptors(text)
	for _, d := range all {
		d.HitsAddend = wrapperspb.UInt64(hits)
	}
	return all
}

func TestABudgetThatIsChargedAfterwardsRunsOut(t *testing.T) {
	s := newBudgetService(t)
	const tries = 10
	for descriptor, want := range map[string]int{
		"user=a": 2, "tier=a": 4, "quota=a": 2, "forced=a": 2, "nothing=a": 0,
		"trial=a": tries, "unforced=a": tries, "billed=a": tries,
	} {
		served := 0
		for range tries {
			if _, got := s.ask(t, "ai", withHits(descriptor, 0)...); got == "ok" {
				served++
				s.ask(t, "ai", withHits(descriptor, 600)...)
			}
		}
		if served != want {
			t.Errorf("%s: %d completions of 600 tokens are served, want %d", descriptor, served, want)
		}
	}
}

func TestTheHitsOfARequestAreChargedOnlyIfAllowed(t *testing.T) {
	s := newBudgetService(t)
	for range 2 {
		reply := must(s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "ai", Descriptors: descriptors("user=a tier=a"), HitsAddend: 600}))
		if user, tier := reply.Statuses[0].LimitRemaining, reply.Statuses[1].LimitRemaining; user != 400 || tier != 1400 {
			t.Errorf("%d and %d are left, want 400 and 1400", user, tier)
		}
	}
}

func TestARefundGivesBackADeniedCost(t *testing.T) {
	s := newBudgetService(t)
	s.ask(t, "ai", withHits("user=a", 1500)...)
	refund := withHits("user=a", 700)
	refund[0].IsNegativeHits = true
	if reply, got := s.ask(t, "ai", refund...); got != "ok" || reply.Statuses[0].LimitRemaining != 200 {
		t.Errorf("%s with %d left, want ok with 200", got, reply.Statuses[0].LimitRemaining)
	}
}

// Envoy makes headers from a status's limit, and would tell an allowed caller that nothing remains.
func TestSoftAndUnlimitedTiersHaveNoLimitInTheirStatus(t *testing.T) {
	const rules = "{domain: ai, descriptors: [{key: soft, policy: plan@soft, force: true}, {key: all, policy: plan@all, force: true}]}"
	s := newService(t, rules, "plan calendar-window 0 month HISTORY 1 TIER soft SOFT TIER all UNLIMITED")
	for _, descriptor := range []string{"soft=a", "all=a"} {
		for _, hits := range []uint64{0, 1, 600, 0} {
			reply, got := s.ask(t, "ai", withHits(descriptor, hits)...)
			if status := reply.Statuses[0]; got != "ok" || status.CurrentLimit != nil || status.LimitRemaining == 0 || len(reply.ResponseHeadersToAdd) > 0 {
				t.Errorf("%s with %d hits: %v", descriptor, hits, reply)
			}
		}
	}
}
