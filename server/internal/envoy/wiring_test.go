package envoy

import (
	"maps"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// All within a minute, on one handler: no cause hides another's warning.
func TestCallsThatLimitNothingAreReported(t *testing.T) {
	s := newService(t, byPolicy+"- key: plan\n  policy: gone\n", "api leaky-bucket 5 1/m")
	s.ask(t, "shop", descriptors("user=a")...)
	want := maps.Collect(s.Asker.Wiring.All())
	for _, c := range []struct{ domain, descriptors, cause string }{
		{"shopp", "user=a", "envoy_unknown_domain"},
		{"shop", "plan=a", "unknown_policy"},
		{"shop", "user=a", "delay"},
		{"", "user=a", "envoy_malformed"},
		{"shop", "user=" + strings.Repeat("x", 256<<10), "envoy_too_large"},
		{"shop", strings.Repeat("user=a ", 65), "envoy_too_large"},
		{"shop", strings.Repeat("other=a ", 1025), "envoy_too_large"},
	} {
		_, _ = s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: c.domain, Descriptors: descriptors(c.descriptors)})
		s.log.await(t, " cause="+c.cause+" ") // grpc-go refuses a message that is too large before the service learns of it
		want[c.cause]++
		if got := maps.Collect(s.Asker.Wiring.All()); !maps.Equal(got, want) || strings.Count(s.log.String(), " cause="+c.cause+" ") != 1 {
			t.Fatalf("%.20s: want one more %s and one warning: %v\n%s", c.descriptors, c.cause, got, s.log)
		}
	}
}

func TestUnmatchedDescriptorsDoNotCount(t *testing.T) {
	s := newService(t, byPolicy+"- key: free\n  rate_limit: {unlimited: true}\n", "api 64 1/h")
	all := descriptors(strings.Repeat("other=a free=a ", 480) + strings.Repeat("user=a ", 64))
	for _, want := range []string{"ok ", "over "} {
		if _, got := s.ask(t, "shop", all...); got+" " != strings.Repeat("ok ", 960)+strings.Repeat(want, 64) {
			t.Errorf("%s, want the last 64 %s", got, want)
		}
	}
	_, err := s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "shop", Descriptors: append(all, all[0])})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "more than 1024 descriptors") {
		t.Errorf("1025 descriptors: %v", err)
	}
}
