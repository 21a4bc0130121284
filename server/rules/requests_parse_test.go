package rules

import (
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

const requestsExample = `# Limits of the API.
rules:
- name: writes
  match: {host: API.example.com, method: [POST, PUT], path: /v1/*, header: x-beta}
  key: [header:x-api-key, path]
  no-key: [ip, host]
  policy: api
  cost: header:X-Cost
  fail: open
- limit: token-bucket 3 3/m
  cost: 2
  shadow: true
- {policy: day, match: {method: GET, path: /a/}, key: cookie:sid, no-key: refuse}
- {policy: day, no-key: pass}
`

func parseRequests(path string, data []byte) ([]Request, error) {
	all, _, err := decodeRequests(path, data, nil)
	return all, err
}

func TestParseRequests(t *testing.T) {
	got, err := parseRequests("f", []byte(requestsExample))
	if err != nil {
		t.Fatal(err)
	}
	ip := []Part{{From: "ip"}}
	want := []Request{
		{
			Name: "writes", Host: "api.example.com", Path: "/v1/*", Methods: []string{"POST", "PUT"}, Header: "X-Beta",
			Key: []Part{{From: "header", Name: "X-Api-Key", Hashed: true}, {From: "path"}}, NoKey: []Part{{From: "ip"}, {From: "host"}},
			Policy: "api", Cost: 1, CostFrom: "X-Cost", costHeader: "X-Cost", Fail: policy.FailOpen,
		},
		{Name: "token-bucket", Key: ip, NoKey: ip, Policy: "token-bucket:3:3/m", Counter: "@token-bucket-75868861", Cost: 2, Shadow: true},
		{Name: "day", Path: "/a", Methods: []string{"GET"}, Key: []Part{{From: "cookie", Name: "sid", Hashed: true}}, NoKey: ip, Refuse: true, Policy: "day", Cost: 1},
		{Name: "day", Key: ip, NoKey: ip, Pass: true, Policy: "day", Cost: 1},
	}
	for i, line := range []int{3, 10, 13, 14} {
		want[i].Selector = got[i].Selector // the gateway's tests ask it
		want[i].Origin = got[i].Origin
		if got[i].Origin.Line != line {
			t.Errorf("rule %d: %+v, want line %d", i, got[i].Origin, line)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v\nwant\n%+v", got, want)
	}
	if got, err := parseRequests("f", []byte("rules: []")); err != nil || len(got) != 0 {
		t.Errorf("no rules: %v, %v", got, err)
	}
}

func TestRequestErrors(t *testing.T) {
	const hint = `which would end all limits over HTTP: write "rules: []" if that is meant`
	for _, c := range []struct{ text, want string }{
		{"", "f:1:1: the file is empty, " + hint},
		{"rules:", "f:1:1: rules has no value, " + hint},
		{"{}", "f:1:1: the file has no rules, " + hint},
		{"rule: []", "f:1:1: unknown key 'rule': want rules"},
		{"rules: {policy: a}", `f:1:8: want a list of rules, like "- policy: api"`},
		{"rules: &a []", "f:1:8: anchors are not supported: remove '&a'"},
		{"rules:\n- api", `f:2:3: want a rule, like "{key: header:X-Api-Key, policy: api}"`},
		{"rules:\n- {key: ip}", `f:2:3: the rule has no limit: want "policy: NAME", or a limit like "limit: token-bucket 20 100/m"`},
		{"rules:\n- {policy: a, polcy: b}", "f:2:15: unknown key 'polcy': want name, match, except, key, no-key, prefix, policy, limit, cost, fail or shadow"},
		{"rules:\n- {policy: a, limit: token-bucket 1 1}", "f:2:15: a rule cannot have both policy and limit"},
		{"rules:\n- policy: a b", "f:2:11: invalid policy name 'a b': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"rules:\n- limit: token-bucket 3 x", "f:2:10: invalid rate 'x': want N or N/P with P like 30s, m, 1h"},
		{"rules:\n- limit: concurrency 3 30s", "f:2:10: a rule cannot limit concurrency, because gateways do not report when a request ends"},
		{"rules:\n- {policy: a, name: 'x y'}", "f:2:21: invalid policy name 'x y': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"rules:\n- {policy: a, key: user}", "f:2:20: unknown key 'user': want ip, host, method, path, header:NAME, secret:NAME, cookie:NAME, query:NAME, param:NAME or all"},
		{"rules:\n- {policy: a, key: [ip, 'header:']}", "f:2:25: unknown key 'header:': want ip, host, method, path, header:NAME, secret:NAME, cookie:NAME, query:NAME, param:NAME or all"},
		{"rules:\n- {policy: a, key: 'ip:x'}", "f:2:20: unknown key 'ip:x': want ip, host, method, path, header:NAME, secret:NAME, cookie:NAME, query:NAME, param:NAME or all"},
		{"rules:\n- {policy: a, key: []}", "f:2:20: key has no value"},
		{"rules:\n- {policy: a, key: [[ip]]}", "f:2:21: key must be a single value"},
		{"rules:\n- {policy: a, no-key: skip}", "f:2:23: unknown no-key 'skip': want pass, refuse, ip, host, method, path or all"},
		{"rules:\n- {policy: a, no-key: 'header:X'}", "f:2:23: no-key cannot use 'header:X', which a request may also lack: want pass, refuse, ip, host, method, path or all"},
		{"rules:\n- {policy: a, cost: 0}", "f:2:21: invalid cost '0': want a positive integer, or header:NAME"},
		{"rules:\n- {policy: a, cost: 'header:'}", "f:2:21: invalid cost 'header:': want a positive integer, or header:NAME"},
		{"rules:\n- {policy: a, fail: closd}", "f:2:21: invalid fail 'closd': want error, open, closed or local"},
		{"rules:\n- {policy: a, shadow: maybe}", "f:2:23: invalid shadow 'maybe': want true or false"},
		{"rules:\n- {policy: a, match: {path: /a//b}}", "f:2:29: the path '/a//b' can never match: want a percent-decoded path without . or .. or // or ;, like /v1/users or /v1/*"},
		{"rules:\n- {policy: a, match: {path: a}}", "f:2:29: the path 'a' can never match: want a percent-decoded path without . or .. or // or ;, like /v1/users or /v1/*"},
		{"rules:\n- {policy: a, match: {path: '/a?b'}}", "f:2:29: the path '/a?b' can never match: want a percent-decoded path without . or .. or // or ;, like /v1/users or /v1/*"},
		{"rules:\n- {policy: a, match: {host: 'a:80'}}", "f:2:29: invalid host 'a:80': want a name without a port, like api.example.com or *.example.com"},
		{"rules:\n- {policy: a, match: {method: GET/PUT}}", "f:2:31: invalid method 'GET/PUT': want one like GET, or a list like [GET, POST]"},
		{"rules:\n- {policy: a, match: {header: 'X: y'}}", "f:2:31: invalid header 'X: y': want a header name, like X-Beta, or names with values, like {X-Client: mobile}"},
		{"rules:\n- {policy: a, match: {query: x}}", "f:2:23: unknown key 'query' in match: want host, method, path, header or ip"},
		{"rules:" + strings.Repeat("\n- policy: a", maxRules+1), "f:1002:3: the file has 1001 rules: want at most 1000"},
	} {
		got, err := parseRequests("f", []byte(c.text))
		if got != nil || err == nil {
			t.Errorf("%.80q: no error", c.text)
		} else if err.Error() != c.want {
			t.Errorf("%.80q:\n got %s\nwant %s", c.text, err, c.want)
		}
	}
}

// TestABadFileChangesNothing reads a file again, with a mistake and without one.
func TestABadFileChangesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rules.yaml")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("rules: [{policy: one}]")
	r, err := OpenRequests(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		text, want string
		failing    bool
	}{{"rules: [{polcy: two}]", "one", true}, {"rules: [{policy: two}]", "two", false}, {"", "two", true}} {
		write(c.text)
		failing := r.Load(watch.Attempt{Trigger: watch.Signal}) != nil
		if r.Rules()[0].Name != c.want || failing != c.failing {
			t.Errorf("after %q: %+v, failing %v", c.text, r.Rules(), failing)
		}
	}
}

func FuzzRequests(f *testing.F) {
	for _, text := range []string{requestsExample, "rules: []", "rules:\n- match: {path: [a]}\n  key: {}", "rules: [*a, &b {key: !!x ip}]",
		"rules: [{key: [param:a, query:b], match: {path: ['/{a}', '^/(?P<a>b)'], header: {A: b*}, ip: 10.0.0.0/8}, except: [{host: a}], policy: {header: A, map: {a: b, c: c@d}, default: c}}]"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := parseRequests("f", data)
		if err != nil {
			for line := range strings.SplitSeq(err.Error(), "\n") {
				if !strings.HasPrefix(line, "f:") {
					t.Errorf("%q begins with no place", line)
				}
			}
			return
		}
		for _, r := range all {
			if r.Name == "" || r.Policy == "" || r.Cost < 1 || len(r.Key) == 0 || (len(r.NoKey) == 0 && !r.Pass && !r.Refuse) {
				t.Errorf("%+v", r)
			}
		}
	})
}

func TestKeysAndTheirFormatLevels(t *testing.T) {
	parse := func(key string) (*Parsed, error) {
		return Parse(revision.Rules, []revision.File{{Name: "f", Text: []byte("rules: [{policy: a, " + key + "}]")}})
	}
	for key, level := range map[string]int{
		"key: all":                         revision.SyntaxLevel,
		"no-key: [all]":                    revision.SyntaxLevel,
		"key: query:all":                   0,
		"key: header:secret":               0,
		"key: [ip, secret:X-Key]":          revision.SecretsLevel,
		"key: secret:X-Key, no-key: [all]": revision.SecretsLevel,
	} {
		if p, err := parse(key); err != nil || p.Level != level {
			t.Errorf("%s: %+v, %v; want level %d", key, p, err, level)
		}
	}
	for key, want := range map[string]string{
		"key: [ip, all]":       "cannot be combined",
		"key: all:x":           "unknown key",
		"key: secret":          "unknown key",
		"no-key: secret:X-Key": "no-key cannot use",
	} {
		if _, err := parse(key); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", key, err, want)
		}
	}
}
