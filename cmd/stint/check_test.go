package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("envoy", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"config":   "http-addr: 127.0.0.1:0\nrules: rules\npolicies: policies\nenvoy-rules: envoy\ntrusted-proxies: 10.0.0.0/8",
		"policies": "policies: {api: {capacity: 1, rate: 1/s}, trial: {capacity: 1, rate: 1/s, shadow: true}, jobs: {concurrency: {limit: 1, ttl: 1m}}}",
		"rules": `rules:
- {policy: api, match: {method: post, path: "/u/{id}"}, key: header:K, cost: 3}
- {policy: api, match: {host: a.example}, key: cookie:s, no-key: refuse}
- {policy: trial, match: {path: /trial}}`,
		"envoy/a.yaml": `domain: d
descriptors:
- {key: a, policy: api}
- {key: b, rate_limit: {unlimited: true, replaces: [{name: api}]}}
- {key: c, rate_limit: {unit: day, requests_per_unit: 0}}`,
		"names":      "rules:\n- policy: apo\n- policy: jobs",
		"never":      "rules:\n- {policy: api, match: {method: PSOT}}",
		"star":       "rules:\n- match:\n    method: *\n",
		"braces":     "rules:\n- match: {path: /u/{id}}\n",
		"thousand":   "policies: {a: {capacity: 1, rate: 1.000/h}}",
		"decade":     "policies: {a: {fixed-window: {limit: 1000, period: 3650d}}}",
		"quarter":    "rules:\n- limit: sliding-window 1000 90d",
		"year":       "domain: d\ndescriptors:\n- {key: a, rate_limit: {unit: year, requests_per_unit: 9}}",
		"month":      "rules:\n- {limit: fixed-window 1000 31d, cost: 'header:Content-Length'}",
		"trial-size": "rules:\n- {policy: trial, cost: 'header:Content-Length'}",
		"by-length":  "rules:\n- {limit: fixed-window 1000 1d, match: {header: Content-Length}}",
		"bad-option": "interval: soon",
		"bad-proxy":  "trusted-proxies: x",
		"no-secret":  "requirepass-file: none",
		"space":      "requirepass: 'a '",
		"empty":      "",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		args string // separated by |
		code int
		want string
	}{
		{"config|./rules", 0, "ok: config (config) ok: ./rules (rules: 3) ok: policies (policies: 3) ok: envoy (envoy-rules: 3)"},
		{"--config|config|--rules|never", 1, "error: never:2:33: 'PSOT'"},
		{"names", 0, "that these exist: apo, jobs"},
		{"names|policies", 1, "names:2:3: there is no policy 'apo'"},
		{"names|policies", 1, "names:3:3: the policy 'jobs' limits concurrency"},
		{"envoy|thousand", 1, "a.yaml:3:3: there is no policy 'api'"},
		{"thousand", 1, "error: thousand:1:"},
		{"decade", 1, "warning: decade:1:38: a fixed-window of 3650d is aligned to 1970"},
		{"quarter", 1, "a sliding-window of 90d is aligned to 1970"},
		{"year", 0, "ok: year"}, // a unit of envoyproxy/ratelimit, with its meaning
		{"month|--request|POST /|--header|Content-Length: 700", 0, "cost 700"},
		{"month|--request|POST /|--header|Transfer-Encoding: chunked", 0, "action refuse reason the rule charges by length"},
		{"trial-size|policies|--request|POST /|--header|Transfer-Encoding: chunked", 0, "action shadow reason the rule charges by length"},
		{"by-length", 1, "write X-Forwarded-Content-Length"},
		{"star|--request|/", 1, "into quotes"},
		{"braces", 1, "into quotes"},
		{"--config|bad-option", 1, "bad-option, line 1"},
		{"--config|bad-proxy", 1, "bad-proxy, line 1"},
		{"--config|none", 1, "cannot be read"},
		{"no-secret", 1, "the password cannot be read"},
		{"space", 1, "trailing whitespace"},
		{"empty", 1, "unknown kind of file"},
		{"none", 1, "error: none: the file cannot be read"},

		{"rules|--request|post /u/7?x HTTP/1.1|--header|k: a,b", 0, "(rules:2) action limit limit api key api:header:K=a,b cost 3"},
		{"rules|--request|POST /u/7|--client-ip|2001:db8::1", 0, "missing header:K limit api key api:ip=2001:db8::/64"},
		{"config|--request|/trial|--header|X-Forwarded-For: 192.0.2.9, 10.0.0.1", 0, "action shadow limit trial key trial:ip=192.0.2.9"},
		{"rules|--request|https://A.example:8443", 0, "(rules:3) action refuse missing cookie:s"},
		{"rules|--request|/u/7", 1, "/u/7 matches no rule"},
		{"envoy|--descriptor|d,a=x%2C\x1b", 0, `key "api:d,a=x%2C\x1b"`},
		{"envoy/a.yaml|--descriptor|d,a=1|--descriptor|d,b=1", 0, "action replaced d,b=1 matches b (envoy/a.yaml:4) action pass"},
		{"envoy|--descriptor|d,c=1", 0, "action refuse"},
		{"envoy|--descriptor|e,a=1", 1, "e,a=1 matches no rule"},

		{"--json", 2, "wants a FILE"},
		{"rules|--request|POST", 2, "is not a request"},
		{"rules|--request|/|--header|a=b", 2, "want a name, a colon"},
		{"envoy|--request|/", 2, "requires a rules file"},
		{"envoy|--descriptor|a=1", 2, "is not a descriptor"},
	} {
		var text, data strings.Builder
		args := strings.Split("check|"+c.args, "|")
		code := run(&process{args: args, stdout: &text, stderr: &text})
		if code != c.code || !strings.Contains(strings.Join(strings.Fields(text.String()), " "), c.want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", c.args, code, c.code, c.want, &text)
		}
		var r struct{ OK bool }
		code = run(&process{args: append(args, "--json"), stdout: &data, stderr: &data})
		if err := json.Unmarshal([]byte(data.String()), &r); code != c.code || (code != cli.ExitUsage && (err != nil || r.OK != (code == cli.ExitOK))) {
			t.Errorf("%s --json: exit code %d, %v:\n%s", c.args, code, err, &data)
		}
	}
}

// TestCheckAsAHook has the options of a deployment in the environment, and those of its user in the file.
func TestCheckAsAHook(t *testing.T) {
	t.Chdir(t.TempDir())
	files := map[string]string{
		"policies": "policies: {api: {fixed-window: {limit: 1, period: 90d}}}", "rules": "rules: [{policy: api}]", "envoy": "domain: d\ndescriptors: [{key: a, policy: api}]",
		"junk": "[", "blank": "\n", "default-user": "user default on nopass ~* +@all", "config": "",
	}
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const (
		both    = "--allow-warnings --allow-missing-secrets"
		served  = "HTTP_ADDR=127.0.0.1:6380 POLICIES=policies RULES=rules ENVOY_RULES=envoy "
		secrets = "REQUIREPASS_FILE=none ACLFILE=none HTTP_ADDR=0.0.0.0:6380 HTTP_TOKEN_FILE=none HTTP_PREVIOUS_TOKEN_FILE=none ADDR=tls:0.0.0.0:6390 TLS_CERT=none TLS_KEY=none " +
			"NODE_ID=n1 RAFT_ADDR=0.0.0.0:7390 RAFT_ADVERTISE=n1:7390 RAFT_TLS_CERT=none RAFT_TLS_KEY=none RAFT_TLS_CA=none "
	)
	for _, c := range []struct {
		flags, config, env string // the first of two variables counts
		code               int
		want               string
	}{
		{both, "{}", "", 0, "ok: config (config)"},
		{both, "{}", served, 0, "warning: policies:1:"},
		{both, "{}", served, 0, "ok: rules (rules: 1) ok: envoy (envoy-rules: 1)"},
		{"--allow-missing-secrets", "{}", served, 1, "warning: policies:1:"},
		{both, "policies: junk", served, 0, "warning: policies:1:"},
		{both, "{}", "POLICIES=junk", 1, "error: junk"},
		{both, "{}", "POLICIES=none", 1, "error: none"},
		{both, "{}", "RULES=junk " + served, 1, "error: junk"},
		{both, "{}", "ENVOY_RULES=junk " + served, 1, "error: junk"},
		{both, "{}", "RULES=rules", 1, "requires --http-addr (from environment variable STINT_RULES)"},
		{both, "max-memroy: 512MiB", "", 1, `unknown key "max-memroy", did you mean "max-memory"?`},
		{both, "max-memory: 1", "", 1, "too small"},
		{both, "log-level: loud", "", 1, "--log-level"},

		{both, "{}", secrets, 0, "note: these secrets do not exist"},
		{"--allow-warnings", "{}", secrets, 1, "the password cannot be read"},
		{both, "interval: 2h", secrets, 1, "--interval"},
		{both, "{}", "POLICIES=junk " + secrets, 1, "error: junk"},
		{both, "{}", "HTTP_PREVIOUS_TOKEN_FILE=blank " + secrets, 1, "--http-previous-token-file"},
		{both, "{}", "HTTP_TOKEN_FILE=blank " + secrets, 1, "--http-token-file"},
		{both, "{}", "ACLFILE=junk " + secrets, 1, "--aclfile"},
		{both, "{}", "ACLFILE=default-user " + secrets, 1, "--aclfile"},
		{both, "{}", "TLS_CERT=junk TLS_KEY=junk " + secrets, 1, "--tls-cert"},
		{both, "{}", "RAFT_TLS_CA=junk " + secrets, 1, "--raft-tls-ca"},
		{both, "{}", "TLS_CERT=none TLS_KEY=none", 1, "no address has TLS"},
		{both, "upstream: tls:a:6390", "UPSTREAM_PASSWORD_FILE=none UPSTREAM_TLS_CA=none UPSTREAM_TLS_CERT=none UPSTREAM_TLS_KEY=none", 0, "note: these secrets"},
	} {
		if err := os.WriteFile("config", []byte(c.config), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		p := &process{args: strings.Fields("check --config config " + c.flags), stdout: &out, stderr: &out}
		for variable := range strings.FieldsSeq(c.env) {
			p.environ = append(p.environ, "STINT_"+variable)
		}
		if code := run(p); code != c.code || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), c.want) {
			t.Errorf("%s, %q, %s: exit code %d, want %d and %q:\n%s", c.flags, c.config, c.env, code, c.code, c.want, &out)
		}
	}
	if left, _ := os.ReadDir("."); len(left) != len(files) {
		t.Errorf("a check has written something: %v", left)
	}
}

func TestFilesRejectWhatOnlyAPolicyCanExpress(t *testing.T) {
	t.Chdir(t.TempDir())
	const daily = "rate_limit: {unit: day, requests_per_unit: 3}"
	forms := map[string]string{"rules.yaml": "rules: [%s]\n", "envoy.yaml": "domain: d\ndescriptors: [%s]\n"}
	for _, c := range []struct{ file, entry, want string }{
		{"rules.yaml", "{limit: concurrency 3 1d}", "a rule cannot limit concurrency"},
		{"rules.yaml", "{limit: fixed-window 3 1d, ban: {after: 2, within: 1m, for: 1h}}", "rules.yaml:1:41: ban"},
		{"rules.yaml", "{limit: fixed-window 3 1d BAN 2 1m 1h}", "rules.yaml:1:"},
		{"envoy.yaml", "{key: user, limit: sliding-log 3 1d}", "unknown key 'limit'"},
		{"envoy.yaml", "{key: user, " + daily + ", fail: closed}", "unknown key 'fail'"},
		{"envoy.yaml", "{key: user, " + daily + ", ban: {after: 2}}", "unknown key 'ban'"},
	} {
		if err := os.WriteFile(c.file, fmt.Appendf(nil, forms[c.file], c.entry), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if code := run(&process{[]string{"check", c.file}, nil, &out, &out}); code == cli.ExitOK || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit code %d, %s; want an error with %q", c.entry, code, &out, c.want)
		}
	}
}
