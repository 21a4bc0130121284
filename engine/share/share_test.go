package share

import (
	"fmt"
	"testing"
	_ "time/tzdata"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// TestAllTogetherAdmitAboutTheWhole has every process admit what its share does, of limits of which some was
// used before: together not more than was left, unless each of them has to admit one, and at most a unit less
// each for rounding the limit, and another for rounding what was used.
func TestAllTogetherAdmitAboutTheWhole(t *testing.T) {
	const now = int64(1_700_006_400_000_000_000)
	for _, spec := range []string{
		"token-bucket:%d:1/h", "leaky-bucket:%d:1/h", "fixed-window:%d:1h", "sliding-window:%d:1h", "sliding-log:%d:1h", "concurrency:%d:1h",
		"calendar-window:%d:day",
	} {
		for _, whole := range []int64{1, 2, 7, 30} {
			for used := range whole + 1 {
				var named policy.Policy
				if err := policy.ParseInline(fmt.Appendf(nil, spec, whole), &named); err != nil {
					t.Fatal(err)
				}
				now := now
				if named.Kind == limit.KindCalendar {
					named.Zone = calendar.Find([]byte("Asia/Tokyo"))
					now += 20 * 3_600e9 // it is tomorrow there
				}
				p := engine.NewPolicy(named)
				agreed, err := engine.New(engine.Options{Shards: 1})
				if err != nil {
					t.Fatal(err)
				}
				tx := agreed.Begin(now)
				if _, err := tx.Limit(&p, []byte("k"), used, limit.Consume, []byte("before")); err != nil {
					t.Fatal(err)
				}
				tx.End()
				for n := int64(1); n <= 5; n++ {
					admitted := int64(0)
					for range n {
						tx := New(n, 0, agreed).Begin(now, 0)
						for i := range whole + 1 {
							d, err := tx.Limit(&p, []byte("k"), 1, limit.Consume, fmt.Append(nil, i))
							if err != nil {
								t.Fatal(err)
							}
							admitted += d.Allowed
						}
						tx.End()
					}
					if left := whole - used; admitted > max(left, n) || admitted < left-2*(n-1) {
						t.Errorf("%s: %d processes admit %d, and %d of %d were left", p.Algorithm(), n, admitted, left, whole)
					}
				}
			}
		}
	}
}

// TestOverridesHoldInAnOutage fails when a key that had a limit of its own before an
// outage has another answer in it than its part of that.
func TestOverridesHoldInAnOutage(t *testing.T) {
	const now = 1_700_006_400_000_000_000
	agreed, err := engine.New(engine.Options{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	before := agreed.Begin(now)
	if err := before.SetPolicy(policy.Policy{Name: "p", Kind: limit.KindFixed, Limit: limit.Params{A: 4, C: 3_600e9}, Scale: 100}); err != nil {
		t.Fatal(err)
	}
	for key, o := range map[string]engine.Override{
		"p:more": {Rule: policy.OtherLimit, Limit: limit.Params{A: 40, C: 3_600e9}},
	} {
		o.Until = engine.Forever
		if err := engine.LayersOf(before, before.Policy([]byte("p")), []byte(key)).Push(o, false); err != nil {
			t.Fatal(err)
		}
	}
	p := before.Policy([]byte("p"))
	before.End()
	tx := New(2, 0, agreed).Begin(now, 0)
	defer tx.End()
	for key, want := range map[string]string{"p:more": "1 20 ok", "p:other": "0 2 quota"} {
		d, err := tx.Limit(p, []byte(key), 3, limit.Consume, nil)
		if got := fmt.Sprint(d.Allowed, d.Limit, d.Reason); err != nil || got != want {
			t.Errorf("%s: %s, %v, want %s", key, got, err, want)
		}
		all := []engine.Request{{Policy: p, Key: []byte(key), Cost: 3}}
		_, err = tx.LimitAll(all)
		if got := fmt.Sprint(all[0].Allowed, all[0].Limit, all[0].Reason); err != nil || got != want {
			t.Errorf("LIMITALL of %s: %s, %v, want %s", key, got, err, want)
		}
	}
}
