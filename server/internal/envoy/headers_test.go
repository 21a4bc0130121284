package envoy

import (
	"fmt"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
)

const byPolicy = "domain: shop\ndescriptors:\n- key: user\n  policy: api\n"

// Envoy builds its own X-RateLimit headers from the statuses, so they must agree with ours.
func TestStatusesHaveTheRateAndTheNextUnit(t *testing.T) {
	for _, c := range []struct {
		spec            string
		hits            uint32
		status, headers string
	}{
		{"1000 1000/d", 1000, "1000/DAY 1m27s", "ratelimit-policy: \"api\";q=1000;w=86400\nratelimit: \"api\";r=0;t=87\n"},
		{"10 1000/s", 1, "1000/SECOND 1s", "ratelimit-policy: \"api\";q=1000;w=1\nratelimit: \"api\";r=9;t=1\n"},
		{"60 1/s SCALE 50", 1, "30/MINUTE 2s", "ratelimit-policy: \"api\";q=30;w=60\nratelimit: \"api\";r=29;t=2\n"},
	} {
		s := newService(t, byPolicy, "api "+c.spec)
		resp := must(s.ShouldRateLimit(t.Context(), &rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("user=a"), HitsAddend: c.hits}))
		st := resp.Statuses[0]
		got := fmt.Sprintf("%d/%v %v", st.CurrentLimit.RequestsPerUnit, st.CurrentLimit.Unit, st.DurationUntilReset.AsDuration())
		if got != c.status || headers(resp) != c.headers {
			t.Errorf("%s: %s\n%swant %s\n%s", c.spec, got, headers(resp), c.status, c.headers)
		}
	}
}

func TestTwoDescriptorsHaveTwoNames(t *testing.T) {
	resp, _ := newService(t, byPolicy, "api 5 1/s").ask(t, "shop", descriptors("user=a user=b")...)
	if got := headers(resp); !strings.Contains(got, `"api";r=4;t=1, "api-2";r=4;t=1`) {
		t.Error(got)
	}
	if a, b := resp.Statuses[0].CurrentLimit.Name, resp.Statuses[1].CurrentLimit.Name; a != "api" || b != "api" {
		t.Errorf("the statuses are named %s and %s, want the name of the rule", a, b)
	}
}

func TestTheDelayReachesBackendAndCaller(t *testing.T) {
	s := newService(t, byPolicy, "api leaky-bucket 3 1/m")
	for _, want := range []string{"0", "60000", "120000"} {
		resp, _ := s.ask(t, "shop", descriptors("user=a")...)
		add := resp.RequestHeadersToAdd
		if len(add) != 1 || add[0].Key != "x-ratelimit-delay-ms" || add[0].Value != want || !strings.Contains(headers(resp), "x-ratelimit-delay-ms: "+want+"\n") {
			t.Errorf("%v, want a delay of %s", resp, want)
		}
	}
}

func TestAWindowOfSeveralUnitsHasAMultiplier(t *testing.T) {
	for window, want := range map[string]string{"10m": "MINUTE 10", "90s": "SECOND 90", "14d": "WEEK 2", "1h": "HOUR 0"} {
		resp, _ := newService(t, byPolicy, "api fixed-window 5 "+window).ask(t, "shop", descriptors("user=a")...)
		l := resp.Statuses[0].CurrentLimit
		if got := fmt.Sprint(l.Unit, " ", l.UnitMultiplier.GetValue()); got != want || l.RequestsPerUnit != 5 {
			t.Errorf("%s: %v, want %s", window, l, want)
		}
	}
}
