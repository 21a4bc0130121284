package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/rules"
)

func checkOf(uri string, headers ...string) *http.Request {
	r := httptest.NewRequest("GET", "/check", nil)
	r.Header.Set("X-Forwarded-Uri", uri)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	return r
}

// outcome returns what the only rule does with a request: its stored key, or a word.
func (h *Handler) outcome(uri string, headers ...string) string {
	switch all := h.Matches(checkOf(uri, headers...)); {
	case len(all) == 0:
		return "unmatched"
	case all[0].Excluded:
		return "excluded"
	case all[0].Refuses():
		return "refused"
	case all[0].Limit.Policy == nil:
		return "passed"
	default:
		return string(all[0].Limit.Stored())
	}
}

func TestKeysFromTheURI(t *testing.T) {
	h := newHandler(t)
	for rule, outcomes := range map[string]map[string]string{
		"key: query:k": {
			"p:query:k=alice": "/?k=alice /a?x&%6B=Alic%65 http://a/?k=alice",
			"p:ip=192.0.2.1":  "/ /?k= /k=alice",
			"refused":         "/?k=alice&k=bob /?k=alice;1 /?K=alice",
		},
		"key: query:k, no-key: pass":  {"passed": "/ /?k=", "refused": "/?k=a&k=b /?k=a%00", "p:query:k=%zz": "/?k=%zz"},
		"key: query:k, shadow: true":  {"passed": "/?k=a&k=b"},
		"key: 'query:filter[user]'":   {"p:query:filter[user]=a": "/?filter%5Buser%5D=a&filter[b]=c"},
		"key: [header:A, 'query:$k']": {"p:ip=192.0.2.1": "/?$k=a", "refused": "/?$k=a&$k=b"},
		"key: param:id, match: {path: '/users/{id}'}": {
			"p:param:id=7":   "/users/7 /USERS/%37/ //users/007 /users/+7 /users/7;a=b /users/7%3Ba /users/./7 /users/8/../7 /users/7%2F /users/7%20?a /users%2F7",
			"p:param:id=a/b": "/users/a%2Fb /users/A%2fb",
			"unmatched":      "/users /users/7/posts",
			"refused":        "/users/7%00a /users/7%2F..%2F8",
		},
		"key: param:id, match: {path: '/users/{id}/*'}": {
			"p:param:id=7": "/users/7 /users/7/a/.b /users/7/a%2Fb /users/7/a/../b /users/7/../../x /x/../users/7/..%2F..%2Fx",
			"refused":      "/users/7/../8 /users/7/%2e%2e/8 /users/7/a/..%2F..%2F8 /users/8/../7/a/..%2F..%2F8",
		},
		"key: [param:b, param:a], match: {path: ['/x/:a/:b', '/y/<b>/<int:a>']}": {"p:param:b(1)=2 param:a=1": "/x/1/2 /y/2/1"},
		"key: param:id, match: {path: ['/a/*/{id}', '/b/**/{id}/x', '/c/v{id}.json', '/d/{x?}/{id}/e', '/f/{id:[0-9]+}', '^/(g)/(?P<id>\\d+)/$', '/h/{id...}', '/i/[id]', '/j/{*id}', '/k/:x-:id', '/l/<path:id>']}": {
			"p:param:id=7": "/a/x/y/7 /b/7/x /b/1/2/7/x /c/v7.json /d/7/e /d/1/7/e /f/7 /g/7 /h/7 /i/7 /j/7/ /k/1-7 /l/7",
		},
		"match: {path: ['/projects/{id}/export', /search/*]}": {
			"p:ip=192.0.2.1": "/projects/g%2Fp/export /projects/g%2fp/./export /projects/../export /search/..%2Fx /search/%2e%2e/x /search/../x /x/../search",
			"unmatched":      "/projects/g/p/export /x/../y /x%2Fsearch",
		},
		"key: path, match: {path: '/projects/{id}/export'}": {
			"p:path=/projects/7/export":     "/projects/7/export /projects%2F7/export/ /projects/7/a%2Fb/../export /projects/7/c%2Fd/../export",
			"p:path=/projects/g%2fp/export": "/projects/g%2Fp/export //projects/%67%2fp/export;a /projects/g%2Fp/a%2Fb/../export",
		},
		"key: param:id, match: {path: '/users/:id?'}": {"p:param:id=7": "/users/7", "p:ip=192.0.2.1": "/users"},
	} {
		withRules(t, h, "rules: [{policy: p, "+rule+"}]")
		for want, uris := range outcomes {
			for uri := range strings.FieldsSeq(uris) {
				if got := h.outcome(uri); got != want {
					t.Errorf("%s: %s is %s, want %s", rule, uri, got, want)
				}
			}
		}
	}
}

// TestOperatorsFindTheKey: RULES KEYS, behind stint block and the admin UI, takes a value as the caller spells it.
func TestOperatorsFindTheKey(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{key: query:k, policy: {header: X-Plan, map: {pro: large}, default: small}}]")
	c := rules.Catalog{Requests: h.Rules}
	for _, value := range []string{"Alice", "007", strings.Repeat("Long", 5000)} {
		for plan, name := range map[string]string{"pro": "large", "": "small"} {
			key := h.outcome("/?k="+value, "X-Plan", plan)
			if got := c.Keys([]byte(name), []byte(value)); !slices.Equal(got, []string{key}) || len(key) > 100 {
				t.Errorf("%.10s under %s: %q, want %s", value, name, got, key)
			}
		}
	}
	if got := c.Forms([]byte("large")); !slices.Equal(got, []string{"ip=*", "query:k=*"}) || len(c.Names()) > 0 {
		t.Errorf("forms %q, inline limits %q", got, c.Names())
	}
}

func TestTheQueryBelowCheckIsTheRequests(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{key: query:k, no-key: pass, limit: fixed-window 1 1h}]")
	for i, c := range []struct {
		target string
		status int
	}{{"/check/a?k=1", 200}, {"/check/b?k=01", 429}, {"/check?k=1", 200}, {"/check/a?k=1&k=2", 403}} {
		if w := h.ask("GET "+c.target, "X-Forwarded-Uri", fmt.Sprint("/?k=x", i)); w.Code != c.status {
			t.Errorf("%s: %d %s", c.target, w.Code, w.Body)
		} else if w.Code == 403 && !strings.Contains(detail(t, w), "query:k, which the rate limit uses as its key, is ambiguous") {
			t.Error(w.Body)
		}
	}
}

func TestMatchesAndExclusions(t *testing.T) {
	const (
		xff    = "X-Forwarded-For"
		host   = "X-Forwarded-Host"
		method = "X-Forwarded-Method"
	)
	type requests = [][]string // each a URI and headers
	uris := func(all string) (to requests) {
		for uri := range strings.FieldsSeq(all) {
			to = append(to, []string{uri})
		}
		return to
	}
	h := newHandler(t)
	h.Proxies = ourProxies
	for _, c := range []struct {
		rule          string
		limited, free requests
	}{
		{"match: {path: [/a, /b/*, '^/c\\d$']}", uris("/a /B/x /c1"), uris("/ /c")},
		{"match: {host: [a.test, '*.b.test']}", requests{{"/", host, "A.test:80"}, {"/", host, "x.b.test"}}, requests{{"/", host, "b.test"}}},
		{
			"match: {header: {x-a: [one, 'tw*', '^th+ree$'], X-B: '*'}}",
			requests{{"/", "X-A", "ONE", "X-B", ""}, {"/", "X-A", "x", "X-A", "Two", "X-B", "1"}, {"/", "X-A", "x, three", "X-B", "1"}},
			requests{{"/", "X-A", "one"}, {"/", "X-A", "ones", "X-B", "1"}},
		},
		{
			"match: {header: {A: [application/json, 'b;c']}}",
			requests{{"/", "A", "application/json; charset=utf-8"}, {"/", "A", "Application/JSON ;a"}, {"/", "A", "x;q=1, application/json;q=0.5"}, {"/", "A", "b;c"}},
			requests{{"/", "A", "text/plain; application/json"}, {"/", "A", "b"}},
		},
		{"except: {header: {A: b}}", requests{{"/", "A", "b;c"}}, requests{{"/", "A", "b"}}},
		{
			"match: {ip: [198.51.100.0/24, '2001:db8::1, 203.0.113.9']}",
			requests{{"/", xff, "1.1.1.1, 198.51.100.7, 10.0.0.1"}, {"/", xff, "2001:db8::1"}, {"/", xff, "::ffff:203.0.113.9"}},
			requests{{"/", xff, "198.51.100.7, 1.1.1.1"}, {"/", xff, "2001:db8::2"}},
		},
		{
			"except: {path: [/health, /Static/*, '/u/{id}/icon', /bücher]}",
			uris(`/a /HEALTH /static/a //health /a/../health /a%2F..%2Fhealth /health;a /%68ealth /Static/../a /Static/%2e%2e/a /Static/..;/a
				/Static/%252e%252e/a /Static/a\..\..\b /Static/a%5C /Static%2Fa /Static/.%09./a /u/1%2F2/icon health`),
			uris("/health /health/ /health?a=/../b /Static /Static/A%20b.css /Static/.well-known /u/7/icon /b%C3%BCcher http://a/health"),
		},
		{"except: {path: '/{$}'}", requests{{""}, {"/", "X-Forwarded-Uri", "/a"}}, uris("/")},
		{
			"except: {ip: [10.0.0.0/8, 192.0.2.1]}", // the test's gateway is 192.0.2.1
			requests{{"/"}, {"/", xff, "unknown"}, {"/", xff, "unknown, 10.0.0.1"}, {"/", xff, "10.0.0.2, 1.1.1.1"}},
			requests{{"/", xff, "10.0.0.2, 10.0.0.1"}, {"/", xff, "192.0.2.1"}},
		},
		{
			"except: {header: {X-Role: [admin, 'ops-*']}}",
			requests{{"/"}, {"/", "X-Role", "Admin"}, {"/", "X-Role", "OPS-1"}, {"/", "X-Role", "admin", "X-Role", "user"}, {"/", "X-Role", "admin, user"}},
			requests{{"/", "X-Role", "admin"}, {"/", "X-Role", "ops-1"}},
		},
		{
			"except: [{method: GET, path: /a}, {host: [example.com, '*.internal']}]", // as in the check itself
			requests{{"/a"}, {"/b", method, "GET"}, {"/a", method, "get"}, {"/", host, "a.test,b.internal"}, {"/", host, "b.internal", host, "a.test"}},
			requests{{"/a", method, "GET"}, {"/", host, "B.internal:80"}},
		},
	} {
		if w := withRules(t, h, "rules: [{policy: p, "+c.rule+"}]").Rules.Warnings(); len(w) > 0 {
			t.Errorf("%s: %v", c.rule, w)
		}
		for i, r := range slices.Concat(c.limited, c.free) {
			if got := h.outcome(r[0], r[1:]...); strings.HasPrefix(got, "p:") != (i < len(c.limited)) {
				t.Errorf("%s: %q is %s", c.rule, r, got)
			}
		}
	}
}

func TestAnExcludedRequestIsNoMatch(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {name: a, limit: fixed-window 1 1h, except: {path: /b/free}, match: {path: [/a, /b/*], header: {X-Secret: s3}, ip: 192.0.2.0/24}}`)
	for i, path := range []string{"/a", "/b/free", "/b/free", "/b"} {
		if w := h.ask("GET /check"+path, "X-Secret", "s3"); (w.Code == 429) != (i == 3) {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
	var got string
	h.Rules.Matches(func(name, match string, n int64) { got += fmt.Sprintf("%s|%s|%d", name, match, n) })
	if want := "a|/a,/b/* X-Secret 192.0.2.0/24|2"; got != want {
		t.Errorf("the metric is %s, want %s", got, want)
	}
}

func TestAPathBelowCheckIsExcludedAsItWasSent(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{limit: fixed-window 9 1h, except: {path: /static/*}}]")
	for path, limited := range map[string]bool{"/static/a%20b": false, "/static/a(1)": false, "/static%2Fa": true, `/static%2Fa"`: true, "/static/a#b": true} {
		if got := h.ask("GET /check" + path).Header().Get("RateLimit"); (got != "") != limited {
			t.Errorf("%s: %q", path, got)
		}
	}
}

func TestAPathBelowCheckMatchesAsItWasSent(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{limit: fixed-window 99 1h, match: {path: '/f/{id}/x'}}]")
	for _, prefix := range []string{"", "/stint", "/stint/"} {
		for path, limited := range map[string]bool{"/f/g%2Fp/x": true, "/f/g%2Fp/x;|": true, `/f/"%2fü/x`: true, "/f/g%20p/x": true, "/f/g/p/x;|": false} {
			w := httptest.NewRecorder()
			http.StripPrefix(prefix, h).ServeHTTP(w, httptest.NewRequest("GET", strings.TrimSuffix(prefix, "/")+"/check"+path, nil))
			if got := w.Header().Get("RateLimit"); w.Code != 200 || (got != "") != limited {
				t.Errorf("%s below %q: %d %q", path, prefix, w.Code, got)
			}
		}
	}
	r, w := httptest.NewRequest("GET", "/other/a%2Fb", nil), httptest.NewRecorder()
	r.URL.Path = "/check/f/a/x" // RawPath is stale
	h.ServeHTTP(w, r)
	if w.Header().Get("RateLimit") == "" {
		t.Errorf("a rewritten path: %d %s", w.Code, w.Body)
	}
}

func TestOtherReadingsOfAPathDoNotAllocate(t *testing.T) {
	h := withRules(t, newHandler(t), `rules:
- {policy: p, key: path, match: {path: /search/*}}
- {policy: p, key: param:id, match: {path: '/search/{id}/*'}}
- {policy: p, match: {header: {Content-Type: application/json}}}`)
	r, c := checkOf("/search/g%2Fp//../../../x", "Content-Type", "application/json; charset=utf-8"), new(checkScratch)
	if n := testing.AllocsPerRun(100, func() {
		c.reset()
		h.collectLimits(c, r, "")
	}); n != 0 || len(c.matches) != 3 {
		t.Errorf("%v allocations for %d matches", n, len(c.matches))
	}
}

func TestAHeaderChoosesThePolicy(t *testing.T) {
	h := withRules(t, newHandler(t, "small fixed-window 9 1h", "large fixed-window 100 1h"),
		"rules: [{key: header:X-User, policy: {header: x-plan, map: {pro: large, team: large}, default: small}}]")
	for _, c := range []struct{ plans, want string }{
		{"", `"small";r=8;`}, {"gold", `"small";r=7;`}, {"pro", `"large";r=99;`}, {"team", `"large";r=98;`},
		{"pro pro", `"small";r=6;`}, {"pro,free", `"small";r=5;`}, {"large", `"small";r=4;`},
	} {
		headers := []string{"X-User", "alice"}
		for plan := range strings.FieldsSeq(c.plans) {
			headers = append(headers, "X-Plan", plan)
		}
		if got := h.ask("GET /check", headers...).Header().Get("RateLimit"); !strings.HasPrefix(got, c.want) {
			t.Errorf("%q: %s, want %s", c.plans, got, c.want)
		}
	}
	withRules(t, h, "rules: [{name: api, policy: {header: X-Plan, map: {pro: large}, default: small}}]")
	if got := h.ask("GET /check", "X-Plan", "pro").Header().Get("RateLimit"); !strings.HasPrefix(got, `"api";r=99;`) {
		t.Errorf("with a name: %s", got)
	}
}

// busyRules use every part of a request.
const busyRules = `rules:
- {name: a, limit: token-bucket 9007199254740991 9007199254740991/m, key: [header:Authorization, cookie:sid, ip], cost: header:X-Cost}
- {name: b, limit: token-bucket 9007199254740991 9007199254740991/m, key: [host, method, path], match: {host: '*.example.com', path: /v1/*}}
- {name: c, limit: token-bucket 9 9/m, match: {method: POST, path: /login}}
- {name: d, limit: token-bucket 9 9/m, match: {path: /v2/*}}
`

func busyCheck() *http.Request {
	return checkOf("/v1/Users/A%20b/posts?page=2&k=Al%69ce", "X-Forwarded-For", "1.1.1.1, [2001:db8:1111:2222::1]:443, 10.0.0.1:80",
		"Forwarded", `for="[2001:db8::1]:443";host=API.example.com, for=10.0.0.1`, "X-Forwarded-Host", "API.example.com", "X-Forwarded-Method", "GET",
		"Authorization", strings.Repeat("token", 40), "Cookie", "a=1; sid=2", "X-Cost", "3", "X-Plan", "pro")
}

func TestChoosingLimitsDoesNotAllocate(t *testing.T) {
	h := withRules(t, newHandler(t), busyRules+`- key: [query:k, param:id]
  match: {path: '/v1/users/{id}/*', header: {X-Plan: pro}, ip: '2001:db8::/32'}
  except: [{path: /v1/health}, {ip: 10.0.0.0/8}]
  policy: {header: X-Plan, map: {pro: large}, default: small}`)
	h.Proxies = ourProxies
	r, c := busyCheck(), new(checkScratch)
	for _, h.Forwarded = range []bool{false, true} {
		if n := testing.AllocsPerRun(100, func() {
			c.reset()
			h.detectCheckMisconfig(r, forwarded[:])
			h.collectLimits(c, r, "")
		}); n != 0 || len(c.limits) != 3 {
			t.Errorf("Forwarded %v: %v allocations for %d limits", h.Forwarded, n, len(c.limits))
		}
	}
}

// BenchmarkCheckBusy is /check with several rules, and a request that needs normalizing.
func BenchmarkCheckBusy(b *testing.B) {
	h := withRules(b, newHandler(b), busyRules)
	h.Proxies = ourProxies
	r := busyCheck()
	b.ReportAllocs()
	for b.Loop() {
		h.ServeHTTP(nobody{http.Header{}}, r)
	}
}

func TestTheKeyAllCountsEveryCallerTogether(t *testing.T) {
	for _, key := range []string{"key: all", "key: header:X-Key, no-key: all"} {
		h := withRules(t, newHandler(t), "rules: [{name: route, match: {path: /a/*}, limit: fixed-window 2 1h, "+key+"}]")
		for i, want := range []int{200, 200, 429} {
			r := checkOf(fmt.Sprint("/a/", i))
			r.RemoteAddr = fmt.Sprintf("192.0.2.%d:80", i+1)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("%s: caller %d gets %d, want %d", key, i, w.Code, want)
			}
		}
		if got := h.outcome("/a/b"); got != "@route:all" {
			t.Errorf("%s: the stored key is %s", key, got)
		}
	}
	if got := withRules(t, newHandler(t), "rules: [{key: all, policy: api}]").outcome("/"); got != "api:all" {
		t.Errorf("the stored key is %s, which LIMIT api all does not share", got)
	}
}
