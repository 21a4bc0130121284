package rules

import (
	"regexp/syntax"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/httpmatch"
)

func TestRuleWarnings(t *testing.T) {
	for rule, want := range map[string]string{
		`match: {method: PSOT}`:              "'PSOT' is not a known HTTP method",
		`match: {method: '!GET'}`:            "a list like [GET, POST]",
		`match: {method: '|'}`:               "not a known HTTP method",
		`match: {path: /api/.*}`:             "'^/api/.*$'",
		`match: {path: '/a/[0-9]+$'}`:        "'^/a/[0-9]+$'",
		`match: {path: '/a/[abc]+'}`:         "'^/a/[abc]+$'",
		`match: {path: /a|/b}`:               "'^(/a|/b)$'",
		`match: {path: '/a/{id'}`:            "write {name}",
		`match: {path: '/a(.:format)'}`:      "write {name}",
		`match: {path: '/a/:id(.:format)'}`:  "write {name}",
		`match: {path: '/a/{id:[}'}`:         "missing closing ]",
		`match: {path: '/${BASE}/a'}`:        "not expanded",
		`match: {path: /files/*name}`:        "write '/files/*'",
		`match: {path: '/a, /b'}`:            "a list, like [/a, /b]",
		`match: {path: /api/}`:               "write '/api/*'",
		`match: {path: /}`:                   "write '/*'",
		`match: {path: ^users/$}`:            "begins with /",
		`match: {path: '^/find\?q='}`:        "has no query",
		"match: {path: /login\u200b}":        "U+200B",
		`match: {host: _}`:                   `"*" for every host`,
		`match: {host: bücher.example}`:      "Punycode",
		`match: {host: '.*\.example'}`:       "begins with ^",
		`match: {host: '^(a'}`:               "missing closing )",
		`match: {header: X-*}`:               "one exact name",
		`match: {header: Transfer-Encoding}`: "hop-by-hop",
		`key: header:Host`:                   `write "key: host"`,
		`key: header:$http_x_api_key`:        "write X-Api-Key",
		`key: cookie:session*`:               "one exact name",
		`cost: header:HTTP_X_COST`:           "write X-Cost",
	} {
		_, f, err := decodeRequests("f", []byte("rules:\n- policy: p\n  "+rule), nil)
		if err != nil {
			t.Errorf("%s: %v", rule, err)
		} else if w := f.warnings; len(w) != 1 || !strings.HasPrefix(w[0].String(), "f:3:") || !strings.Contains(w[0].Text, want) {
			t.Errorf("%s: %v, want %s", rule, w, want)
		}
	}
}

// Scope is part of stored keys, so it keeps the spelling of the file.
func TestScopeIsStable(t *testing.T) {
	for match, want := range map[string]string{
		`{method: [PUT, "GET|POST", "*"]}`:                      "PUT GET|POST *",
		`{method: "get, post"}`:                                 "GET POST",
		`{header: host, path: "/Users/{ID}/", host: .Example.}`: ".example./users/{id} Host",
	} {
		all, err := parseRequests("f", []byte("rules: [{limit: fixed-window 1 1h, match: "+match+"}]"))
		if err != nil || all[0].Scope != want {
			t.Errorf("%s: %+v, %v, want %s", match, all, err, want)
		}
	}
}

// FuzzMatch checks that what loads as literal text still loads, whatever pattern it resembles.
func FuzzMatch(f *testing.F) {
	for _, text := range []string{"/a/{id:[0-9]{2}}/:b-:c/**", "^(a", "~", "/<int:a>/[...b]", ".{a}.b,c", "GET|"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.ToValidUTF8(text, "")
		for field, loads := range map[string]bool{
			"path":   canMatchCleanPath(text),
			"host":   text != "" && !strings.ContainsAny(text, ":/ "),
			"method": isHTTPToken(text),
		} {
			all, err := parseRequests("f", []byte("rules: [{policy: p, match: {"+field+": "+strconv.QuoteToASCII(text)+"}}]"))
			if err == nil {
				all[0].Selector.Matches(&httpmatch.Request{Method: text, RawHost: text, RawPath: text})
			} else if loads {
				t.Errorf("%s %q: %v", field, text, err)
			}
		}
	})
}

// FuzzPathLint checks that the lint finds a way through each regular expression that matches a path.
func FuzzPathLint(f *testing.F) {
	for _, expr := range []string{`^api|^/api`, `^(v1)?/a`, `^\w*/a`, `a$`, `^[^a]{1,2}`, `(^|x)+/`, `(?m)^/`, `^\B.`} {
		f.Add(expr, "api")
	}
	f.Fuzz(func(t *testing.T, expr, path string) {
		compiled, err := compileRegexp(expr, false)
		if err != nil || !compiled.MatchString("/"+path) {
			return
		}
		re, err := syntax.Parse(expr, syntax.Perl)
		if err == nil && advanceInPath(re, anywhere, func(string) bool { return false }) == nowhere {
			t.Errorf("%q matches /%s", expr, path)
		}
	})
}
