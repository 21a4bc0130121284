package rules

import (
	"fmt"
	"strings"
	"testing"
)

func TestTiersInTheFile(t *testing.T) {
	const bucket, quota = "token-bucket: {capacity: 10, rate: 1/s}", "calendar-window: {limit: 1000, period: month}"
	var many []string
	for i := range 33 {
		many = append(many, fmt.Sprintf("t%d: {}", i))
	}
	for _, x := range []struct{ limit, tiers, want string }{
		{bucket, "{pro: {capacity: 100, rate: 10/s}}", "token-bucket 10 1/s TIER pro 100 10/s"},
		{bucket, "{pro: {capacity: 100}}", "token-bucket 10 1/s TIER pro 100"},
		{bucket, "{pro: {rate: 10 per second}}", "token-bucket 10 1/s TIER pro 10 10/s"},
		{bucket, "{}", "token-bucket 10 1/s"},
		{quota, "{pro: {limit: 100000}, free: {}}", "calendar-window 1000 month TIER free TIER pro 100000"},
		{quota, "\n      free:\n      pro:\n        limit: 100000\n        period: month", "calendar-window 1000 month TIER free TIER pro 100000"},
		{quota, "{1: {}, no: {limit: 2000}, history: {limit: 3000}, null: , tier: {}, day: {limit: 5000}}",
			"calendar-window 1000 month TIER 1 TIER day 5000 TIER history 3000 TIER no 2000 TIER null TIER tier"},
		{"calendar-window: {limit: 5, period: day}", "{a: {limit: 6, period: day}, 7: {}}", "calendar-window 5 day TIER 7 TIER a 6"},
		{"calendar-window: {limit: 0, period: lifetime}", "{free: {limit: 0}, trial: {limit: 50}}", "calendar-window 0 lifetime TIER free TIER trial 50"},
		{"concurrency: {limit: 3, ttl: 30s}", "{pro: {limit: 30}}", "concurrency 3 30s TIER pro 30"},

		{quota, "{pro: {capacity: 5000}}", "f:4:19: unknown key 'capacity' in tier 'pro' of a calendar-window: want limit or period"},
		{quota, "{pro: {fixed-window: {limit: 5000, period: 1m}}}", "f:4:19: tier 'pro' has the algorithm of its policy"},
		{quota, "{pro: {limit: 5000, period: day}}", "f:4:40: tier 'pro' must have the period of its policy, month"},
		{quota, "{pro: {limit: 999}}", "f:4:13: tier 'pro' has a lower limit than its policy, 999 against 1000"},
		{quota, "{pro: {limit: 0}}", "f:4:26: invalid limit '0'"},
		{bucket, "{pro: {capacity: 100, rate: 1/m}}", "f:4:13: tier 'pro' has a lower rate than its policy"},
		{quota, "{pro: {limit: 5000, shadow: true}}", "f:4:32: tier 'pro' has the options of its policy: move shadow there"},
		{quota, "{pro: {limit: shadow}}", "f:4:26: invalid limit 'shadow'"},
		{bucket, "{pro: {capacity: 100, rate: shadow}}", "f:4:40: invalid rate 'shadow'"},
		{quota, "{pro: {limit: }}", "limit has no value"},
		{quota, "\n      pro: {}\n      pro: {}", "f:6:7: 'pro' is given twice, first on line 5"},
		{quota, "{pro: 5000}", "f:4:18: want tier 'pro' as a mapping"},
		{quota, "{a@b: {}}", "f:4:13: invalid tier name 'a@b'"},
		{quota, "[pro]", "f:4:12: want tiers by name"},
		{quota, "", "want tiers by name"},
		{quota, "\n      " + strings.Join(many, "\n      "), "f:37:7: a has 33 tiers: want at most 32"},
	} {
		f, err := parsePolicies("f", fmt.Appendf(nil, "policies:\n  a:\n    %s\n    tiers: %s\n", x.limit, x.tiers))
		if err != nil {
			if !strings.Contains(err.Error(), x.want) {
				t.Errorf("tiers: %s: %v, want %q", x.tiers, err, x.want)
			}
		} else if got := say(f.All); got != "a "+x.want+"\n" {
			t.Errorf("tiers: %s: %s, want %q", x.tiers, got, x.want)
		}
	}
}

func TestTiersAreInTheHash(t *testing.T) {
	seen := map[string]string{}
	for _, tiers := range []string{"{}", "{pro: {}}", "{pro: {capacity: 20}}", "{pro: {capacity: 20, rate: 2/s}}", "{team: {capacity: 20}}"} {
		f, err := parsePolicies("f", []byte("policies: {a: {capacity: 10, rate: 1/s, tiers: "+tiers+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		if other, found := seen[f.Hash]; found {
			t.Errorf("%s has the hash of %s", tiers, other)
		}
		seen[f.Hash] = tiers
	}
}
