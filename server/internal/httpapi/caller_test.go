package httpapi

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/rules"
)

// statuses sends a check with each value in a header, and returns the statuses, like "200 429".
func (h *Handler) statuses(header string, values ...string) string {
	var all []int
	for _, v := range values {
		all = append(all, h.ask("GET /check", header, v).Code)
	}
	return strings.Trim(fmt.Sprint(all), "[]")
}

func TestOneCallerHasOneCounter(t *testing.T) {
	const forwarded, long = "X-Forwarded-For", "0123456789012345678901234567890123456789012345678901234567890123"
	for _, c := range []struct {
		rule, header string
		same         []string // spellings of one caller
		other        string
	}{
		{"key: 'header:Authorization'", "Authorization", []string{"Bearer t1", "bearer t1", "BEARER  t1", "Bearer\tt1"}, "Bearer T1"},
		{"key: 'header:Authorization'", "Authorization", []string{"token " + long, "Token " + long}, "Bearer " + long},
		{"key: ['header:X-Auth', path]", "X-Auth", []string{"bearer t1", "Bearer t1"}, "t1"},
		{"key: 'header:X-User'", "X-User", []string{"Ann Lee"}, "ann Lee"},
		{"key: 'cookie:session', no-key: pass", "Cookie", []string{`session={"id":7}`, `a=b; session={"id":7}`}, `session={"id":8}`},
		{"key: 'cookie:session', no-key: pass", "Cookie", []string{`session=Jürgen\1`, `session="Jürgen\1"`}, "session=Jörgen"},
		{"key: 'cookie:session', no-key: pass", "Cookie", []string{"session=a", "session=a; session=a"}, "session=b"},
		{"key: 'header:CF-Connecting-IP'", "CF-Connecting-IP", []string{"2001:db8:1:1::1", "2001:db8:1:1::2", "[2001:DB8:1:1::3]:443"}, "2001:db8:1:2::1"},
		{"key: 'header:X-Real-IP'", "X-Real-IP", []string{"198.51.100.2", "198.51.100.2:4711", "::ffff:198.51.100.2", "64:ff9b::c633:6402"}, "198.51.100.3"},
		{"key: 'header:X-Api-Key'", "X-Api-Key", []string{"2001:db8::1"}, "2001:db8::2"},
		{"key: ip", forwarded, []string{"64:ff9b::198.51.100.2", "198.51.100.2", "64:ff9b:1::198.51.100.2"}, "64:ff9b::203.0.113.3"},
		{"key: ip", forwarded, []string{"2002:c633:6402:1::1", "2002:c633:6402:2::1", "198.51.100.2"}, "2002:c633:6403:1::1"},
		{"key: ip", forwarded, []string{"2001:0:4136:e378:8000:63bf:39cc:9bfd", "198.51.100.2"}, "2001:0:4136:e378:8000:63bf:39cc:9bfc"},
		{"prefix: {ipv6: 56}", forwarded, []string{"2001:db8:1:100::1", "2001:db8:1:1ff::1"}, "2001:db8:1:200::1"},
		{"prefix: {ipv6: 56}", forwarded, []string{"198.51.100.2"}, "198.51.100.3"},
		{"prefix: {ipv6: 128}", forwarded, []string{"2001:db8::1"}, "2001:db8::2"},
		{"prefix: {ipv4: /24}", forwarded, []string{"198.51.100.2", "198.51.100.200", "64:ff9b::198.51.100.9"}, "198.51.101.2"},
		{"prefix: {ipv4: 24}, key: 'header:X-Api-Key'", forwarded, []string{"198.51.100.2", "198.51.100.200"}, "198.51.101.2"},
		{"prefix: {ipv4: 24}, key: 'header:X-Real-IP'", "X-Real-IP", []string{"198.51.100.2", "198.51.100.200"}, "198.51.101.2"},
	} {
		t.Run(c.rule, func(t *testing.T) {
			h := withRules(t, newHandler(t), "rules:\n- {name: a, limit: sliding-log 1 1h, "+c.rule+"}")
			want := "200" + strings.Repeat(" 429", len(c.same)-1) + " 200"
			if got := h.statuses(c.header, append(c.same, c.other)...); got != want {
				t.Errorf("%q and then %q get %s, want %s", c.same, c.other, got, want)
			}
			r := checkOf("/", c.header, c.same[len(c.same)-1])
			var q originalRequest
			var matches []Match
			if n := testing.AllocsPerRun(10, func() {
				q.Reset()
				q.keyBuf = q.keyBuf[:0]
				h.readOriginalRequest(&q, r, "")
				matches = q.appendMatches(matches[:0], h.Rules.Rules())
			}); n > 0 {
				t.Errorf("choosing the limit allocates %v times", n)
			}
		})
	}
}

func TestAHeaderThatIsRepeatedUnchangedCounts(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{key: 'header:X-User', no-key: pass, policy: api}]")
	if got := h.outcome("/", "X-User", "alice", "X-User", "alice"); got != "api:header:X-User=alice" {
		t.Errorf("the request is %s", got)
	}
}

func TestAHeaderWithDifferentValuesIsAmbiguous(t *testing.T) {
	for _, rule := range []string{
		"key: 'header:X-Api-Key'",
		"key: 'header:X-Api-Key', no-key: pass",
		"key: 'header:X-Api-Key', no-key: refuse",
		"key: ['header:X-Missing', 'header:X-Api-Key'], no-key: pass",
	} {
		for _, values := range [][2]string{{"alice", "bob"}, {"alice", ""}, {"", "alice"}} {
			fields := []string{"X-Api-Key", values[0], "X-Api-Key", values[1]}
			h := withRules(t, newHandler(t, "api 9 9/h"), "rules: [{policy: api, "+rule+"}]")
			w := h.ask("GET /check", fields...)
			if w.Code != 403 || !strings.Contains(detail(t, w), "header:X-Api-Key, which the rate limit uses as its key, is ambiguous: send the header once") {
				t.Errorf("%s with %q: %d %s", rule, values, w.Code, w.Body)
			}
			h = withRules(t, newHandler(t, "api 9 9/h"), "rules: [{policy: api, shadow: true, "+rule+"}]")
			if got := h.ask("GET /check", fields...).Code; got != 200 {
				t.Errorf("%s with %q in shadow mode: %d", rule, values, got)
			}
		}
	}
}

func TestNetworksCoverTranslatedAddresses(t *testing.T) {
	const translated = "64:ff9b::198.51.100.2"
	for overrides, want := range map[string]int{
		"198.51.100.0/24 BLOCK":                          429,
		"64:ff9b::/96 BLOCK":                             429,
		"203.0.113.0/24 BLOCK":                           200,
		"198.51.100.2 BLOCK, 64:ff9b::/96 OPEN":          429,
		"198.51.100.0/24 OPEN, " + translated + " BLOCK": 429,
		"198.51.100.0/24 OPEN, ::/0 BLOCK":               200,
	} {
		h := withRules(t, newHandler(t, "api fixed-window 9 1h"), "rules: [{policy: api}]")
		for override := range strings.SplitSeq(overrides, ", ") {
			h.command(t, "OVERRIDE SET api "+override, false)
		}
		check := h.ask("GET /check", "X-Forwarded-For", translated).Code
		several := h.postChecks(`{"policy": "api", "key": "` + translated + `"}`).Code
		if check != want || several != want {
			t.Errorf("%s: /check %d, /v1/check %d, want %d", overrides, check, several, want)
		}
	}
	h := withRules(t, newHandler(t), "rules: [{match: {ip: 198.51.100.0/24}, policy: api}]")
	if got := h.outcome("/", "X-Forwarded-For", translated); got != "api:ip=198.51.100.2" {
		t.Errorf("under a match, the request is %s", got)
	}
}

func TestADecimalCostIsCharged(t *testing.T) {
	h := withRules(t, newHandler(t), "rules:\n- {name: a, cost: 'header:X-Cost', limit: token-bucket 1000 1000/d}")
	if got := h.statuses("X-Cost", "900.0", "900.0"); got != "200 429" {
		t.Errorf("a cost of 900.0 gets %s", got)
	}
	if got := h.Matches(checkOf("/", "X-Cost", "1", "X-Cost", "70"))[0].Limit.Cost; got != 70 {
		t.Errorf("the costs 1 and 70 count as %d", got)
	}
}

func TestRulesThatShareACounterChargeItOnce(t *testing.T) {
	const v1 = "{name: v1, match: {path: /v1/*}, policy: api}"
	for file, want := range map[string]int{
		"{name: site, policy: api}, " + v1:                          10,
		"{policy: api, key: 'header:X-Api-Key'}, " + v1:             10, // without the header, by ip too
		"{policy: api, shadow: true, cost: 2}, " + v1:               10,
		v1 + ", {policy: api, shadow: true}":                        10,
		v1 + ", {policy: api, cost: 5}, {policy: api, cost: 2}":     2,
		"{limit: sliding-log 10 1h}, {name: b, policy: api}, " + v1: 10,
	} {
		h := withRules(t, newHandler(t, "api sliding-log 10 1h"), "rules: ["+file+"]")
		passed := 0
		for range 12 {
			if h.ask("GET /check/v1/x").Code == 200 {
				passed++
			}
		}
		if passed != want {
			t.Errorf("%s: %d pass, want %d", file, passed, want)
		}
	}
}

func TestTheResetIsThatOfTheLongestSpentLimit(t *testing.T) {
	h := withRules(t, newHandler(t), "rules:\n- {name: short, limit: sliding-log 2 10s}\n- {name: long, limit: sliding-log 2 1d}")
	h.Fields = answer.XRateLimit | answer.RateLimitDraft6
	h.ask("GET /check")
	got := h.ask("GET /check").Header()
	if got.Get("X-RateLimit-Remaining") != "0" || got.Get("X-RateLimit-Reset") != "86400" || got.Get("RateLimit-Reset") != "86400" {
		t.Errorf("the last request that passes gets %v", got)
	}
}

func TestOperatorsFindTheCounterOfAnySpelling(t *testing.T) {
	for _, c := range []struct{ rule, header, value string }{
		{"key: 'header:Authorization'", "Authorization", "bearer t1"},
		{"key: 'header:X-Real-IP'", "X-Real-IP", "2001:db8::1"},
		{"key: ip", "X-Forwarded-For", "64:ff9b::198.51.100.2"},
		{"prefix: {ipv4: 24}", "X-Forwarded-For", "198.51.100.2"},
		{"prefix: {ipv6: 56}", "X-Forwarded-For", "2001:db8:1:1ff::1"},
	} {
		h := withRules(t, newHandler(t), "rules: [{policy: api, "+c.rule+"}]")
		key := h.outcome("/", c.header, c.value)
		if got := (&rules.Catalog{Requests: h.Rules}).Keys([]byte("api"), []byte(c.value)); !slices.Contains(got, key) {
			t.Errorf("%s: %s has the keys %q, want %s", c.rule, c.value, got, key)
		}
	}
}

func TestAnUnreadableCostIsReported(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{cost: 'header:X-Cost', limit: token-bucket 9 9/d}]")
	if got := causesOf(t, h, func() { h.ask("GET /check/a", "X-Cost", "1,000", "X-Forwarded-For", "192.0.2.1") }); got != "bad_cost" {
		t.Errorf("the causes are %q", got)
	}
}

func TestAFormerKeyThatIsBlockedLaterHolds(t *testing.T) {
	for _, partial := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h := withRules(t, newHandler(t, "api sliding-log 9 1h"), "rules: [{policy: api, key: 'header:X-Real-IP'}]")
			h.Asker.Partial = partial
			got := h.statuses("X-Real-IP", "2001:db8:1::1")
			h.command(t, "OVERRIDE SET api header:X-Real-Ip=2001:db8:1::1 BLOCK", false)
			time.Sleep(time.Second)
			got += " " + h.statuses("X-Real-IP", "2001:db8:1::1")
			h.command(t, "OVERRIDE SET api header:X-Real-Ip=2001:db8:1::/64 OPEN", false) // it lifts no block
			got += " " + h.statuses("X-Real-IP", "2001:db8:1::1", "2001:db8:1::2")
			if got != "200 429 429 200" {
				t.Errorf("partial %v: %s", partial, got)
			}
		})
	}
}

func TestAFormerKeyKeepsItsBan(t *testing.T) {
	for _, partial := range []bool{false, true} {
		h := withRules(t, newHandler(t, "api sliding-log 2 1h BAN 1 1h 1h"), "rules: [{policy: api, key: 'header:X-Real-IP'}]")
		h.Asker.Partial = partial
		for range 4 {
			h.command(t, "LIMIT api header:X-Real-Ip=2001:db8:1::1", false)
		}
		if got := h.statuses("X-Real-IP", "2001:db8:1::2", "2001:db8:1::1"); got != "200 429" {
			t.Errorf("partial %v: %s", partial, got)
		}
	}
}

func TestKeysOfEarlierReleasesKeepUsageAndBlocks(t *testing.T) {
	for _, partial := range []bool{false, true} { // a sidecar or a shard asks the store
		h := withRules(t, newHandler(t, "api sliding-log 1 1h"), "rules: [{policy: api, key: 'header:X-Real-IP'}]")
		h.Asker.Partial = partial
		h.command(t, "LIMIT api header:X-Real-Ip=2001:db8:1::1", false)
		h.command(t, "OVERRIDE SET api header:X-Real-Ip=2001:db8:2::1 BLOCK", false)
		h.command(t, "LIMIT api ip=64:ff9b::/64", false) // what all callers behind NAT64 have used
		got := h.statuses("X-Real-IP", "2001:db8:1::1", "2001:db8:2::1", "2001:db8:3::1") + " " + h.statuses("X-Forwarded-For", "64:ff9b::198.51.100.2")
		if got != "429 429 200 200" {
			t.Errorf("partial %v: %s", partial, got)
		}
	}
}
