package rules

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func TestErrorsOfMatchesKeysAndPlans(t *testing.T) {
	for rule, want := range map[string]string{
		"key: 'query:'":   "3:8: unknown key 'query:'",
		"key: query:a=b":  "3:8: unknown key 'query:a=b'",
		"no-key: query:a": "3:11: no-key cannot use 'query:a', which a request may also lack",
		"key: param:id":   "3:8: 'param:id' needs a path with that parameter",
		"key: param:id\n  match: {path: [/a/:id, /b]}":            "4:26: '/b' lacks the parameter of the key 'param:id'",
		"key: param:a\n  match: {path: '/{a,b}'}":                 "4:17: '/{a,b}' lacks the parameter",
		"key: param:id\n  match: {path: '^/(.*)'}":                "4:17: '^/(.*)' lacks the parameter",
		"match: {path: []}":                                       "3:17: path has no value",
		"match: {path: [/a, b]}":                                  "3:22: the path 'b' can never match",
		"match: {path: [/a, /b/{id}]}":                            "put a value with *, { or [ into quotes",
		"match: {header: {User-Agent: *bot*}}":                    "put a value with *, { or [ into quotes",
		"match: {header: {}}":                                     "3:19: header has no value",
		"match: {header: {A: }}":                                  "A has no value",
		"match: {header: [A, B]}":                                 "3:19: header is a list",
		"match: {header: {a: x, A: y}}":                           "3:26: 'A' is given twice",
		"match: {header: {Host: a}}":                              `3:20: Host cannot be matched as a header: write "host: NAME"`,
		"match: {header: {A: '^('}}":                              "3:23: invalid value '^(': missing closing )",
		"match: {ip: [10.0.0.0/8, 10.0.0.0/33]}":                  "3:28: invalid ip '10.0.0.0/33'",
		"match: {ip: ''}":                                         "3:15: invalid ip ''",
		"match: {ip: [" + strings.Repeat("1.1.1.1,", 1001) + "]}": "3:15: ip has 1001 elements: want at most 1000",
		"except:":                  "want a mapping of conditions",
		"except: /health":          "3:11: want a mapping of conditions",
		"except: {}":               "3:11: the except condition excludes every request",
		"except: [{method: ANY}]":  "3:12: the except condition excludes every request",
		"except: {paths: /health}": "3:12: unknown key 'paths' in except",

		"policy: {header: A, map: {pro: b}}":                              `2:11: policy has no default: add "default: NAME"`,
		"policy: {header: A, map: {}, default: b}":                        "2:11: policy needs a header and a map",
		"policy: {map: {pro: b}, default: b}":                             "2:11: policy needs a header and a map",
		"policy: {header: A, pro: b}":                                     "2:23: unknown key 'pro' in policy",
		"policy: {header: 'header:A', map: {pro: b}, default: b}":         "2:20: invalid header 'header:A'",
		"policy: {header: A, map: {pro: }, default: b}":                   "pro has no value",
		"policy: {header: A, map: {pro: token-bucket 1 1/s}, default: b}": "2:34: invalid policy name",
		"policy: {header: A, map: {pro: a}, default: b}\n  limit: 1 1/s":  "3:3: a rule cannot have both policy and limit",
	} {
		if !strings.HasPrefix(rule, "policy:") {
			rule = "policy: p\n  " + rule
		}
		if _, err := parseRequests("f", []byte("rules:\n- "+rule)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s:\n got %v\nwant %s", rule, err, want)
		}
	}
}

func TestWarningsOfMatchesAndExclusions(t *testing.T) {
	const nothing = "so the rule limits nothing"
	for rule, want := range map[string]string{
		"except: {path: /*}":                                   nothing,
		"except: {ip: 0.0.0.0/0}":                              nothing,
		"except: {path: /v1/*}, match: {path: [/v1, /v1/a/*]}": nothing,
		"except: {method: [GET, PUT]}, match: {method: PUT}":   nothing,
		"except: {ip: 10.0.0.0/8}, match: {ip: 10.1.0.0/16}":   nothing,
		"except: {header: A}, match: {header: {A: b}}":         nothing,
		"except: {header: {User-Agent: kube-probe/*}}":         "any caller can send User-Agent",
		"except: {header: Authorization}":                      "any caller can send Authorization",
		"except: {ip: 10.1.2.3/8}":                             "the whole network 10.0.0.0/8",
		"match: {header: {A: 'a|b'}}":                          "write a list",
		"match: {header: {A: 'a '}}":                           "white space",
		"match: {path: [/a, /b/]}":                             "is not a prefix",
		"key: query:$arg_user":                                 "write query:user",

		"except: {path: /v1/*}, match: {path: [/v1/a, /v2]}":           "",
		"except: {path: /*, method: GET}":                              "",
		"except: {header: {A: b}}, match: {header: A}":                 "",
		"except: {ip: 10.1.0.0/16}, match: {ip: 10.0.0.0/8}":           "",
		"except: {header: {User-Agent: kube-probe/*}, ip: 10.0.0.0/8}": "",
		"except: []": "",

		"except: {path: '/{rest...}'}":                                nothing,
		"except: {path: '^/'}":                                        nothing,
		"except: {path: '^/health|'}":                                 nothing,
		"except: {path: ['/{$}', '/{rest+}']}":                        nothing,
		"except: {host: '^.'}":                                        nothing,
		"except: {path: '/api/{x}/*'}, match: {path: '/api/{v}/*'}":   nothing,
		"except: {path: /API/*}, match: {path: '^/API/v[12]/'}":       nothing,
		"except: {path: '/u/:a'}, match: {path: '/u/<int:id>'}":       nothing,
		"except: {path: /a}, match: {path: '^/a/$'}":                  nothing,
		"except: [{path: /a}, {path: /b}], match: {path: '/{a,b}'}":   nothing,
		"except: {host: .a.test}, match: {host: '{x}.a.test'}":        nothing,
		"except: {header: {A: '^b'}}, match: {header: {A: 'bc*'}}":    nothing,
		"except: {header: {User-Agent: kube-probe/*}, path: /*}":      "any caller can send User-Agent",
		"except: {header: Referer, ip: 0.0.0.0/0}":                    "any caller can send Referer",
		"except: {header: Referer, path: '^/a'}, match: {path: /a/*}": "any caller can send Referer",

		"except: {header: {User-Agent: kube-probe/*}, path: /health}": "",
		"except: {path: '/{page}'}":                                   "",
		"except: {path: '^/($|[^a]|a$|a[^/])'}":                       "",
		"except: {path: '/u/<int:id>'}, match: {path: '/u/:a'}":       "",
		"except: {path: '/api/{x}'}, match: {path: /api/*}":           "",
		"except: {path: '*.css'}, match: {path: '~\\.css'}":           "",
		"except: {host: '{x}.a.test'}, match: {host: '*.a.test'}":     "",
		"except: {path: '~a.{40}$|b'}, match: {path: '~a.{40}b'}":     "", // too complex to tell
	} {
		_, f, err := decodeRequests("f", []byte("rules:\n- {policy: p, "+rule+"}"), nil)
		if err != nil {
			t.Errorf("%s: %v", rule, err)
		} else if w := f.warnings; len(w) != min(len(want), 1) || (want != "" && (w[0].Line != 2 || !strings.Contains(w[0].Text, want))) {
			t.Errorf("%s: %v, want %q", rule, w, want)
		}
	}
}

func TestCountersSurviveARefinedMatch(t *testing.T) {
	counter := func(rule string) string {
		all, err := parseRequests("f", []byte("rules: [{limit: fixed-window 1 1h, "+rule+"}]"))
		if err != nil {
			t.Fatal(err)
		}
		return all[0].Counter
	}
	want := counter("match: {host: a, path: /a, header: X-A}")
	for _, rule := range []string{
		"match: {host: [a, b], path: [/a, /b], header: X-A}",
		"match: {host: a, path: /a, header: {X-A: one, X-B: two}, ip: 10.0.0.0/8}",
		"match: {host: a, path: /a, header: X-A}, except: {method: GET}",
		"name: " + want[1:] + ", match: {path: [/c, /d]}",
	} {
		if got := counter(rule); got != want {
			t.Errorf("%s counts under %s, want %s", rule, got, want)
		}
	}
}

func TestEveryPolicyOfAPlanIsLookedUp(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte("rules: [{policy: {header: A, map: {a: gone, b: gone, c: there}, default: lost}}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	live, err := OpenRequests(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	w := live.PolicyWarnings(func(name string) *policy.Policy { return map[string]*policy.Policy{"there": {}}[name] })
	if len(w) != 2 || !strings.Contains(w[0].Text, "no policy 'gone'") || !strings.Contains(w[1].Text, "no policy 'lost'") {
		t.Error(w)
	}
}
