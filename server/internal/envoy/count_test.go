package envoy

import (
	"fmt"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/stint-dev/stint/server/rules"
)

func TestEachDescriptorCountsItsOwnDecisions(t *testing.T) {
	s := newService(t, `domain: shop
descriptors:
- {key: wide, rate_limit: {unit: day, requests_per_unit: 9, replaces: [{name: replaced}]}}
- {key: replaced, rate_limit: {unit: day, requests_per_unit: 1, name: replaced}}
- {key: tight, rate_limit: {unit: day, requests_per_unit: 2}}
- {key: trial, rate_limit: {unit: day, requests_per_unit: 1}, shadow_mode: true}
- {key: free, rate_limit: {unlimited: true}}
- {key: small, rate_limit: {unit: day, requests_per_unit: 1}, quota_mode: true}
- {key: large, rate_limit: {unit: day, requests_per_unit: 2}, quota_mode: true}
`)
	for range 3 {
		s.ask(t, "shop", descriptors("unknown=a free=a wide=a replaced=a tight=a trial=a")...)
		s.ask(t, "shop", descriptors("small=a large=a")...)
	}
	refund := descriptors("wide=a")[0]
	refund.IsNegativeHits = true
	s.ask(t, "shop", refund)

	s.Asker.Store = down{}
	s.Asker.Clock = func() int64 { return s.now }
	if _, err := s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("wide=a")}); err == nil {
		t.Error("a check was decided without a store")
	}

	var counts []string
	for _, rule := range (&rules.Catalog{Envoy: s.Rules}).Describe() {
		for result := range rules.NumResults {
			if n := rule.Decisions[result].Load(); n > 0 {
				counts = append(counts, fmt.Sprint(rule.Name, ":", result, "=", n))
			}
		}
	}
	const want = "wide:allowed=3 wide:undecided=1 tight:allowed=2 tight:denied=1 trial:allowed=1 trial:shadow=2 free:allowed=3 " +
		"small:allowed=1 small:denied=1 small:shadow=1 large:allowed=2 large:denied=1"
	if got := strings.Join(counts, " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
