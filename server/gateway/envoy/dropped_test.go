package envoy

import (
	"maps"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const budgetRules = `
domain: ai
descriptors:
- {key: user, policy: budget}
- {key: team, policy: large}
- {key: quota, policy: budget, quota_mode: true}
- {key: forced, policy: budget, force: true}
- {key: trial, policy: budget, shadow_mode: true}
- {key: soft, policy: soft}
- {key: inline, rate_limit: {unit: day, requests_per_unit: 1000}}
- {key: never, rate_limit: {unit: day, requests_per_unit: 0}}
- {key: free, rate_limit: {unlimited: true}}
`

func newBudgetService(t *testing.T) *service {
	return newService(t, budgetRules, "budget calendar-window 1000 month", "large calendar-window 9000 month", "soft calendar-window 1000 month HISTORY 1 SHADOW")
}

func withHits(text string, hits uint64) []*common.RateLimitDescriptor {
	all := descriptors(text)
	for _, d := range all {
		d.HitsAddend = wrapperspb.UInt64(hits)
	}
	return all
}

func TestDroppedCostsAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		descriptors string
		hits        []uint64
		named       string
		count       int64
	}{
		"costs that do not fit":   {"user=a", []uint64{0, 600, 0, 600, 0, 600}, `"ai,user"`, 2},
		"a cost of one":           {"user=a", []uint64{0, 1000, 1}, `"ai,user"`, 1},
		"the cost first":          {"user=a", []uint64{2000, 0}, `"ai,user"`, 0},
		"denied with another":     {"user=a team=a", []uint64{0, 2000}, `"ai,team", "ai,user"`, 2},
		"quota mode":              {"quota=a team=a", []uint64{0, 2000}, `"ai,quota"`, 1},
		"costs that fit":          {"user=a", []uint64{0, 1000, 0}, "", 0},
		"costs before the work":   {"user=a", []uint64{600, 600}, "", 0},
		"charged in any case":     {"forced=a inline=a team=a", []uint64{0, 2000, 0}, "", 0},
		"shadow mode":             {"trial=a soft=a", []uint64{0, 2000}, "", 0},
		"no policy to add one to": {"never=a free=a other=a", []uint64{0, 2000}, "", 0},
	} {
		s := newBudgetService(t)
		for _, hits := range c.hits {
			s.ask(t, "ai", withHits(c.descriptors, hits)...)
		}
		named, count := s.Asker.Wiring.DescribeDroppedCosts(), maps.Collect(s.Asker.Wiring.All())["envoy_dropped_cost"]
		if named != c.named || count != c.count {
			t.Errorf("%s: %d for %s, want %d for %s", name, count, named, c.count, c.named)
		}
	}
}

func TestHitsOfTheWholeRequestAreACost(t *testing.T) {
	s := newBudgetService(t)
	s.ask(t, "ai", withHits("user=a", 1000)...)
	s.ask(t, "ai", withHits("user=a", 0)...)
	for _, c := range []struct {
		hits  uint32
		named string
	}{{0, ""}, {1, ""}, {300, `"ai,user"`}} {
		must(s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "ai", Descriptors: descriptors("user=a"), HitsAddend: c.hits}))
		if named := s.Asker.Wiring.DescribeDroppedCosts(); named != c.named {
			t.Errorf("%d hits: %s, want %s", c.hits, named, c.named)
		}
	}
}

func TestNotingDroppedCostsAllocatesNothing(t *testing.T) {
	s, r := newBudgetService(t), new(request)
	message := must(proto.Marshal(&rls.RateLimitRequest{Domain: "ai", Descriptors: append(withHits("user=a", 0), withHits("user=b", 2000)...)}))
	if err := r.decode(message); err != nil {
		t.Fatal(err)
	}
	must(s.decide(t.Context(), r))
	if n := testing.AllocsPerRun(100, func() { s.detectDroppedCosts(r) }); n > 0 || s.Asker.Wiring.DescribeDroppedCosts() == "" {
		t.Errorf("%v allocations for %q", n, s.Asker.Wiring.DescribeDroppedCosts())
	}
}
