package envoy

import (
	"math"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
)

// usualCalls maps the name of a case to the number of requests that its limits allow.
var usualCalls = map[string]string{"allowed": "4000000000", "denied": "1"}

// newCaller returns a function that makes one call with two limited descriptors.
func newCaller(t testing.TB, requests string) (call func()) {
	rate := "  rate_limit: {unit: day, requests_per_unit: " + requests + "}\n"
	s := newService(t, "domain: shop\ndescriptors:\n- key: user\n"+rate+"- key: ip\n"+rate)
	message := must(proto.Marshal(&rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("user=ann ip=192.0.2.1")}))
	return func() {
		if _, err := s.Call(t.Context(), message); err != nil {
			t.Fatal(err)
		}
	}
}

// A call allocates the decision and the response.
func TestAllocationsOfACall(t *testing.T) {
	for name, requests := range usualCalls {
		call := newCaller(t, requests)
		fewest := math.Inf(1) // the race detector makes pools drop some of what they get
		for range 100 {
			fewest = min(fewest, testing.AllocsPerRun(1, call))
		}
		if fewest > 2 {
			t.Errorf("%s: %v allocations, want 2", name, fewest)
		}
	}
}

// BenchmarkCall is what a call costs beside gRPC.
func BenchmarkCall(b *testing.B) {
	for name, requests := range usualCalls {
		b.Run(name, func(b *testing.B) {
			call := newCaller(b, requests)
			b.ReportAllocs()
			for b.Loop() {
				call()
			}
		})
	}
}
