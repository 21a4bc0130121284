package httpapi

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

// expectStatuses sends checks in order. A step is a status and the lines of a header, like "429 sid=a|sid=b".
func (h *Handler) expectStatuses(t *testing.T, header string, steps ...string) {
	t.Helper()
	for _, step := range steps {
		want, lines, _ := strings.Cut(step, " ")
		var fields []string
		for line := range strings.SplitSeq(lines, "|") {
			fields = append(fields, header, line)
		}
		if w := h.ask("GET /check", fields...); fmt.Sprint(w.Code) != want {
			t.Errorf("%s: %s gets %d, want %s", header, lines, w.Code, want)
		}
	}
}

func TestEachValueOfACookieIsCharged(t *testing.T) {
	for _, noKey := range []string{"pass", "refuse", "ip"} {
		h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'cookie:sid', no-key: "+noKey+"}]")
		h.expectStatuses(t, "Cookie",
			"200 sid=a", "429 sid=a; sid=b", "429 sid=b; x=1; sid=a", "429 sid=b|sid=a", "429 sid=; sid=a", "429 sid=a; sid",
			`429 sid=\b; sid=a`, // net/http drops the first value
			"200 sid=b",         // the denied requests have not charged b
			"403 sid=c; sid=d; sid=e; sid=f|sid=g",
			`200 sid=c; sid=d; sid=e; sid=f; sid="c"; sid=%64; sid=`,
			"429 sid=c", "429 sid=d", "429 sid=e", "429 sid=f", "200 sid=g")
	}
}

func TestSpellingsOfACookieShareItsCounter(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'cookie:my_sid', no-key: pass}]")
	h.expectStatuses(t, "Cookie", "200 my_sid=s%3Aa%2Bb",
		"429 my_sid=s:a+b", "429 my_sid=%73%3aa%20b", `429 my_sid="\163:a\+b"`, "429 my_sid =\t\"s:a+b\"", "429 my_sid=\u2000s:a+b\xa0",
		"429 MY_SID=s:a+b", "429 my_sid=fresh; my.sid=s:a+b", "429 x=1; \u2000my_sid=s:a+b",
		"200 my_sid=S:a+b", "200 my_sid2=s:a+b", "200 x=my_sid=s:a+b")
	for _, typed := range []string{"s%3Aa%2Bb", "s:a+b"} {
		_, hash, _ := strings.Cut(h.outcome("/", "Cookie", "my_sid=s%3Aa%2Bb"), "cookie:my_sid")
		if got := rulekey.Hash("cookie:my_sid", typed); got != hash {
			t.Errorf("an operator's %s is %s, but the rule counts %s", typed, got, hash)
		}
	}
}

func TestLenientParsersDoNotReviveACookie(t *testing.T) {
	for _, hashed := range []bool{true, false} {
		h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'cookie:sid', no-key: pass}]")
		h.Rules.Rules()[0].Key[0].Hashed = hashed
		h.expectStatuses(t, "Cookie", "200 sid=abc",
			// Python's http.cookies
			"429 sid=abc x=1", "429 sid=abc\tx=2", "429 x=1 sid=abc", "429 x=1, sid=abc", `429 sid="\141bc" x=1`, `429 sid=abc "1`,
			"429 sid=abc Secure", "429 $x sid=abc", `429 x= sid="abc"`, `429 x="a;b" sid = abc`, "429 sid=new; x=1 sid=abc",
			"429 x=Wed, 09 Jun 2021 10:18:14 GMT sid=abc", `429 x=1 sid=abc; y="; sid=new`,
			`429 x="a|b" sid=abc`, "429 x=1|y sid=abc", "429 x=1 sid=abc|y",
			// npm's cookie 0.6
			`429 sid="abcX`, `429 sid="abcY`, "429 sid=\"abc\x85")
	}
}

func TestAnHonestCookieHasOneKey(t *testing.T) {
	for _, hashed := range []bool{true, false} {
		h := withRules(t, newHandler(t), "rules: [{policy: api, key: 'cookie:sid'}]")
		h.Rules.Rules()[0].Key[0].Hashed = hashed
		for _, header := range []string{
			`sid={"a": 1, "b": "c d=e"}`, `sid={ "a": 1 }`, "sid=[1, 2]", `sid="a b=c"`, "sid=Ann Lee", "sid=a, b", `sid="Ann" <a@b.example>`,
			"sid=a; from=/b?c=d&sid=7", `sid=a; q="b sid=7"`, `sid=a; q={"b": "c sid=7 d"}`, "sid=a; q=what is sid=7", "q=see sid=7; sid=a",
			"sid=a; q=b,sid=7", "sid=a; old_sid=7; q=sid=7", `sid=a|q={"b": "sid=7"}`,
		} {
			var fields []string
			for line := range strings.SplitSeq(header, "|") {
				fields = append(fields, "Cookie", line)
			}
			if all := h.Matches(checkOf("/", fields...)); len(all) != 1 || all[0].Missing != nil {
				t.Errorf("%s has %d keys, and lacks %v", header, len(all), all[0].Missing)
			}
		}
	}
}

func TestAPlainCookieKeepsItsKey(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{policy: api, key: 'cookie:sid'}]")
	h.Rules.Rules()[0].Key[0].Hashed = false
	for value, want := range map[string]string{
		"s%3Aa%2b":     "s%3Aa%2b",
		`{"a":"\n"}`:   `{"a":"\n"}`,
		`"\141\b\073"`: `\141\b\073 ab\073`,
		"a%2Db%2e%5F":  "a%2Db%2e%5F",
		"%61%2Db":      "%61%2Db a%2Db",
		`"Ren\u00e9"`:  `Ren\u00e9`,
		"s%3A%61":      "s%3A%61 s%3Aa",
	} {
		var got []string
		for _, m := range h.Matches(checkOf("/", "Cookie", "sid="+value)) {
			got = append(got, strings.TrimPrefix(string(m.Limit.Stored()), "api:cookie:sid="))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s is counted as %q, want %s", value, got, want)
		}
	}
}

func TestEachValueOfAnAddressHeaderIsCharged(t *testing.T) {
	for _, kind := range []string{"header", "secret"} {
		h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: '"+kind+":X-Real-Ip', no-key: pass}]")
		h.expectStatuses(t, "X-Real-Ip",
			"200 192.0.2.1", "429 192.0.2.2|192.0.2.1", "429 192.0.2.1, 192.0.2.2", "429 junk,192.0.2.1", "429 |192.0.2.1", "429 ,192.0.2.1",
			"200 192.0.2.2",
			"403 192.0.2.3, 192.0.2.4, 192.0.2.5|192.0.2.6|192.0.2.7",
			"200 2001:db8::1, 2001:db8::2, [2001:DB8::3]:80|192.0.2.3|::ffff:192.0.2.3|192.0.2.3:80",
			"429 2001:db8::9", "429 192.0.2.3", "200 192.0.2.4")
	}
}

// A platform overwrites such a header with one address, so a rule may use it.
func TestTextBeforeAnAddressDoesNotReviveIt(t *testing.T) {
	for _, name := range []string{"X-Vercel-Forwarded-For", "X_forwarded_for"} {
		h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'header:"+name+"'}]")
		h.expectStatuses(t, name, "200 192.0.2.1", "429 a, 192.0.2.1", "429 b, 192.0.2.1", "200 192.0.2.2")
	}
}

func TestEachAddressHasItsOwnOverride(t *testing.T) {
	for _, key := range []string{"'header:X-Real-Ip'", "[method, 'header:X-Real-Ip']"} {
		h := withRules(t, newHandler(t, "api sliding-log 1 1h"), "rules: [{policy: api, key: "+key+"}]")
		for _, override := range []string{"10.0.0.0/8 OPEN", "203.0.113.0/24 BLOCK", "2001:db8::7 BLOCK"} {
			h.command(t, "OVERRIDE SET api "+override, false)
		}
		h.expectStatuses(t, "X-Real-Ip",
			"429 203.0.113.9|10.0.0.1", "429 10.0.0.1|203.0.113.9", "429 2001:db8::1, 2001:db8::7",
			"200 10.0.0.1|192.0.2.1", "429 10.0.0.1|192.0.2.1", "429 192.0.2.1|10.0.0.1", "200 10.0.0.1|10.0.0.2")
	}
	h := withRules(t, newHandler(t, "api sliding-log 9 1h"), "rules: [{policy: api, key: ['cookie:sid', 'header:X-Real-Ip']}]")
	h.command(t, "OVERRIDE SET api 203.0.113.0/24 BLOCK", false)
	h.expectStatuses(t, "X-Real-Ip", "429 192.0.2.1|203.0.113.9") // without the cookie
	if got := h.ask("GET /check", "Cookie", "sid=a; sid=b", "X-Real-Ip", "203.0.113.9, 192.0.2.1").Code; got != 429 {
		t.Errorf("a blocked address with two cookies gets %d", got)
	}
}

// All callers would share the counter of a proxy that the next proxy names.
func TestProxiesInAnAddressHeaderAreNotCharged(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'header:X-Real-Ip', no-key: pass}]")
	h.Proxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	h.expectStatuses(t, "X-Real-Ip", "200 192.0.2.1|10.0.0.1", "200 192.0.2.2, 10.0.0.1", "429 192.0.2.1",
		"200 10.0.0.2|10.0.0.1", "429 10.0.0.2|10.0.0.1", "200 10.0.0.1")

	h = withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'header:X-Original-Forwarded-For'}]")
	h.expectStatuses(t, "X-Original-Forwarded-For", "200 192.0.2.1, 198.51.100.1", "200 192.0.2.2, 198.51.100.1", "429 junk|192.0.2.1, 198.51.100.1")
}

func TestRepeatedPartsOfAKeyMultiply(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: ['cookie:a', path, 'cookie:b']}]")
	h.expectStatuses(t, "Cookie", "403 a=1; a=2; a=3; b=1; b=2", "200 a=1; a=2; b=1; b=2",
		"429 a=1; b=1", "429 a=1; b=2", "429 a=2; b=1", "429 a=2; b=2", "200 a=3; b=1")
}

func TestTooManyValuesPassInShadowMode(t *testing.T) {
	const five = "sid=a; sid=b; sid=c; sid=d; sid=e"
	h := withRules(t, newHandler(t, "trial sliding-log 1 1h SHADOW"), `rules:
- {name: rule, limit: sliding-log 1 1h, key: 'cookie:sid', shadow: true}
- {name: policy, policy: trial, key: 'cookie:sid'}`)
	h.expectStatuses(t, "Cookie", "200 "+five, "200 sid=a", "200 sid=b; sid=a")
	h.expectRuleCounts(t, "rule:allowed=1 rule:shadow=2 policy:allowed=1 policy:shadow=2")

	h = withRules(t, newHandler(t), "rules: [{limit: sliding-log 1 1h, key: 'cookie:sid'}]")
	if got := detail(t, h.ask("GET /check", "Cookie", five)); !strings.Contains(got, "too many different values of cookie:sid") {
		t.Errorf("the detail is %q", got)
	}
}

func TestARuleReportsItsTightestCounterOnce(t *testing.T) {
	h := withRules(t, newHandler(t, "api sliding-log 3 1h"), `rules:
- {name: session, policy: api, key: 'cookie:sid'}
- {name: site, limit: sliding-log 100 1h, key: all}`)
	h.command(t, "OVERRIDE SET api cookie:sid"+rulekey.Hash("cookie:sid", "vip")+" OPEN", false)
	for _, step := range [][2]string{
		{"sid=a", `"session";r=2;t=3600, "site";r=99;t=3600`},
		{"sid=vip; sid=b; sid=a", `"session";r=1;t=3600, "site";r=98;t=3600`},
		{"sid=a; sid=b", `"session";r=0;t=3600, "site";r=97;t=3600`},
		{"sid=b; sid=a", `"session";r=0;t=3600, "site";r=97;t=3600`},
	} {
		w := h.ask("GET /check", "Cookie", step[0])
		if got := w.Header().Get("RateLimit"); got != step[1] {
			t.Errorf("%s: %s, want %s", step[0], got, step[1])
		}
		if w.Code == 429 && !strings.Contains(w.Body.String(), `"violated-policies":["session"]`) {
			t.Errorf("%s: %s", step[0], w.Body)
		}
	}
	h.expectRuleCounts(t, "session:allowed=3 session:denied=1 site:allowed=4")
	h.Rules.Matches(func(name, _ string, n int64) {
		if n != 4 {
			t.Errorf("%s has %d matches, want 4", name, n)
		}
	})
}

// A check with more limits than ENFORCE takes would fail, and the gateway would let it pass.
func TestRepeatsStayWithinTheLimitsOfOneCheck(t *testing.T) {
	file := func(enforced, shadow int) *Handler {
		text := "rules:\n"
		for i := range shadow + enforced {
			text += fmt.Sprintf("- {name: r%d, limit: sliding-log 1 1h, key: 'cookie:sid', fail: open, shadow: %v}\n", i, i < shadow)
		}
		return withRules(t, newHandler(t), text)
	}
	const four = "sid=a; sid=b; sid=c; sid=d"
	file(257, 0).expectStatuses(t, "Cookie", "403 "+four, "200 sid=a; sid=b; sid=c", "429 sid=c")
	file(1, 256).expectStatuses(t, "Cookie", "200 "+four, "429 sid=d")
}

// The model charges each distinct value once, and all or nothing, although two rules name the counter.
func TestRepeatedCookiesFollowTheModel(t *testing.T) {
	const quota, cost = 20, 2
	for seed := range uint64(10) {
		h := withRules(t, newHandler(t, fmt.Sprint("api sliding-log ", quota, " 1h")), `rules:
- {name: a, policy: api, key: 'cookie:sid'}
- {name: b, policy: api, key: 'cookie:sid', cost: 2}
- {name: c, policy: api, key: 'cookie:sid', cost: 3, shadow: true}`)
		random, used := rand.New(rand.NewPCG(seed, 0)), map[int]int{}
		for range 100 {
			var values []int
			var header string
			for range 1 + random.IntN(6) {
				v := random.IntN(12)
				values = append(values, v)
				header += fmt.Sprintf([]string{"sid=v%d;", `sid="v%d"|`, "SID=%%76%d; x=1;"}[random.IntN(3)], v)
			}
			slices.Sort(values)
			values = slices.Compact(values)
			switch {
			case len(values) > 4:
				h.expectStatuses(t, "Cookie", "403 "+header)
			case slices.ContainsFunc(values, func(v int) bool { return used[v]+cost > quota }):
				h.expectStatuses(t, "Cookie", "429 "+header)
			default:
				h.expectStatuses(t, "Cookie", "200 "+header)
				for _, v := range values {
					used[v] += cost
				}
			}
		}
	}
}

var cookieRequests = map[string]string{
	"plain":   "theme=dark; _ga=GA1.2.1234567890.1234567890; sid=0123456789abcdef0123456789abcdef; lang=en",
	"json":    `prefs={"theme": "dark", "from": "a sid=7"}; sid={"id": 7, "name": "Ann Lee"}; lang=en`,
	"encoded": "theme=dark; _ga=GA1.2.1234567890.1234567890; sid=s%3A0123456789abcdef0123456789abcdef.0123456789%2Babcdef0123456789abcdef0123456789; lang=en",
}

func newCookieSender(t testing.TB, cookie string) (send func()) {
	h := withRules(t, newHandler(t), "rules: [{name: a, key: 'cookie:sid', limit: token-bucket 1000000000 1000000000/h}]")
	r, w := checkOf("/", "Cookie", cookie, "X-Forwarded-For", "192.0.2.1"), nobody{http.Header{}}
	return func() {
		clear(w.header)
		h.ServeHTTP(w, r)
	}
}

func TestACookieAddsNoAllocations(t *testing.T) {
	for name, cookie := range cookieRequests {
		send, fewest := newCookieSender(t, cookie), math.Inf(1) // the race detector makes pools drop some of what they get
		for range 100 {
			fewest = min(fewest, testing.AllocsPerRun(1, send))
		}
		if fewest > 3 {
			t.Errorf("%s: %v allocations, want 3", name, fewest)
		}
	}
}

func BenchmarkCookie(b *testing.B) {
	for name, cookie := range cookieRequests {
		b.Run(name, func(b *testing.B) {
			send := newCookieSender(b, cookie)
			b.ReportAllocs()
			for b.Loop() {
				send()
			}
		})
	}
}
