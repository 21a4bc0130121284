package rules

import (
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

func parseCacheKeyRules(t testing.TB) *Envoy {
	const limit = "rate_limit: {unit: day, requests_per_unit: 1}"
	e, err := ParseEnvoy(nil, []byte(strings.ReplaceAll(`
domain: a
descriptors:
- {key: b_user, LIMIT}
- {key: api_key, value: x_y, LIMIT}
- {key: plan_gold, LIMIT}
- {key: "w*", LIMIT}
- {key: free, rate_limit: {unlimited: true}}
- {key: path, value: "/f/*", share_threshold: true, LIMIT, descriptors: [{key: user, LIMIT}]}
`, "LIMIT", limit)), []byte("domain: a_b\ndescriptors: [{key: user, "+limit+"}]"))
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func splitCacheKey(e *Envoy, joined string) (all []string, complete bool) {
	complete = e.SplitCacheKey(joined, func(domain []byte, entries []EnvoyEntry) {
		all = append(all, string(rulekey.Descriptor(domain, entries)))
	})
	return all, complete
}

func TestSplitCacheKey(t *testing.T) {
	e := parseCacheKeyRules(t)
	for joined, want := range map[string]string{
		"a_b_user_1_2":       "a,b_user=1_2 a_b,user=1_2",
		"a_b_user_":          "a,b_user= a_b,user=",
		"a_api_key_x_y":      "a,api_key=x_y",
		"a_api_key_x":        "",
		"a_plan_gold":        "a,plan=gold",
		"a_wide_1":           "a,wide=1",
		"a_free_1":           "a,free=1",
		"a_path_/f/*":        "a,path=/f/*",
		"a_path_/f/1":        "",
		"a_path_/f/*_user_1": "a,path=/f/*,user=1",
		"c_user_1":           "",
	} {
		if all, complete := splitCacheKey(e, joined); strings.Join(all, " ") != want || !complete {
			t.Errorf("%s: %q, complete: %v; want %q", joined, all, complete, want)
		}
	}
	if _, complete := splitCacheKey(e, "a_x"+strings.Repeat("_", 300)); complete {
		t.Error("the search is not bounded")
	}
}

// FuzzSplitCacheKey checks that a descriptor is among the splits of its own key, whatever its value.
func FuzzSplitCacheKey(f *testing.F) {
	e := parseCacheKeyRules(f)
	for _, seed := range []string{"", "_", "a_user_b", "/f/*"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		want := rulekey.Descriptor([]byte("a"), []EnvoyEntry{{[]byte("path"), []byte("/f/*")}, {[]byte("user"), []byte(value)}})
		if all, complete := splitCacheKey(e, "a_path_/f/*_user_"+value); complete && !slices.Contains(all, string(want)) {
			t.Errorf("%q lacks %q", all, want)
		}
	})
}
