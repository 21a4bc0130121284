package envoy

import (
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// The hits of a refund must not reach the next caller, whose request is read into the same memory.
func TestARequestHasNothingOfTheOneBefore(t *testing.T) {
	s := newService(t, "domain: shop\ndescriptors:\n- key: user\n  rate_limit: {unit: day, requests_per_unit: 1000}\n")
	refund := descriptors("user=a user=b,page=c")
	refund[0].HitsAddend, refund[0].IsNegativeHits = wrapperspb.UInt64(5), true
	first := must(proto.Marshal(&rls.RateLimitRequest{Domain: "shop", Descriptors: refund, HitsAddend: 9}))
	second := must(proto.Marshal(&rls.RateLimitRequest{Domain: "shop", Descriptors: descriptors("user=z")}))
	for i := range uint32(20) {
		must(s.Call(t.Context(), first))
		must(s.Call(t.Context(), first))
		var got rls.RateLimitResponse
		if err := proto.Unmarshal(must(s.Call(t.Context(), second)), &got); err != nil || len(got.Statuses) != 1 || got.Statuses[0].LimitRemaining != 999-i {
			t.Fatalf("call %d: %v %v", i, &got, err)
		}
	}
}
