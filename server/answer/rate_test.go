package answer

import (
	"math/big"
	"net/http"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The engine is the reference: Next is its wait for one unit more than remains, and q/w its rate.
func TestBucketsAgreeWithTheEngine(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bucket := limit.BucketLimit{Capacity: rapid.Int64Range(1, 2000).Draw(t, "capacity"), Rate: limit.Rate{
			Count: rapid.Int64Range(1, 1e9).Draw(t, "count"), Period: rapid.Int64Range(1, 86_400_000).Draw(t, "ms") * 1e6,
		}}
		cost := rapid.Int64Range(1, bucket.Capacity)
		state, _ := bucket.Decide(limit.Bucket{}, cost.Draw(t, "first"), limit.Consume, 1)
		now := rapid.Int64Range(1, bucket.FillNs()).Draw(t, "now")
		state, r := bucket.Decide(state, cost.Draw(t, "second"), limit.Force, now)
		l := Limit{Allowed: true, Quota: r.Limit, Remaining: r.Remaining, Reset: time.Duration(r.ResetMs) * time.Millisecond}
		l.Describe(&policy.Policy{Kind: limit.KindBucket, Limit: bucket.Params()}, now)

		more := max(0, r.Remaining) + 1
		if want := bucket.WaitMs(state, more, now); bucket.WaitMs(state, more, now+int64(l.Next)) != 0 || l.Next.Milliseconds() > want+1 {
			t.Fatalf("the next unit comes in %d ms, not in %v", want, l.Next)
		}
		q, w := l.Advertised()
		if q < l.Quota || big.NewRat(q, w).Cmp(big.NewRat(bucket.Rate.Count*1e9, bucket.Rate.Period)) != 0 {
			t.Fatalf("q=%d;w=%d", q, w)
		}
	})
}

func TestNamesAreDistinct(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := Decision{Allowed: true}
		for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "A", "a-2", "a-3", "a-2-2", "_", `"`, "\n", ""}), 1, maxShownLimits).Draw(t, "names") {
			d.Limits = append(d.Limits, Limit{Name: name, Quota: 1, Allowed: true})
		}
		h, seen := http.Header{}, map[string]bool{}
		RateLimit.Set(h, &d, time.Now())
		for _, item := range list(t, h, "Ratelimit") {
			seen[strings.ToLower(item.Value.(string))] = true
		}
		if len(seen) != len(d.Limits) {
			t.Fatal(h)
		}
	})
}

func TestDraft6HasBothNames(t *testing.T) {
	for _, name := range []string{"ratelimit-draft-6", "ratelimit-draft-7"} {
		f, err := ParseFields([]string{name})
		h := http.Header{}
		f.Set(h, &Decision{Allowed: true, Limits: []Limit{{Allowed: true, Quota: 5, Reset: time.Hour, Next: time.Minute}}}, time.Now())
		if err != nil || len(h) != 3 || h.Get("RateLimit-Limit") != "5" || h.Get("RateLimit-Remaining") != "0" || h.Get("RateLimit-Reset") != "60" {
			t.Errorf("%s: %v, %v", name, h, err)
		}
	}
}
