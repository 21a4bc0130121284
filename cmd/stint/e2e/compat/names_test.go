//go:build compat && unix

package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// roles start a build in each role that has names of its own, with some state. They return the nodes to look at.
var roles = map[string]func(t *testing.T, b *build) deployment{
	"single": func(t *testing.T, b *build) deployment {
		d := modes["single"](t).start(b)
		d.fill()
		d[0].do("SAVE") // for the fields about the last flush
		return d
	},
	"cluster": func(t *testing.T, b *build) deployment {
		d := newCluster(t).start(b)
		d.lead(d[0])
		d.fill()
		return d[:2] // the leader and a follower
	},
	"shards": func(t *testing.T, b *build) deployment {
		d := deployment{newShard(t, "first", b), newShard(t, "second", b)}
		d[:1].fill()
		d[0].acceptUnrecordedUsage()
		d[0].mustShards("add", d[1].addr, "--force")
		d[0].mustShards("rebalance")
		d.awaitHealthy()
		return d
	},
	"sidecar": func(t *testing.T, b *build) deployment {
		upstream := newNode(t, "upstream").start(b)
		upstream.do(hotPolicy)
		n := newSidecar(upstream, b)
		n.borrowFor("k")
		return deployment{n}
	},
}

// TestNames runs the newest release and the current build with the same state, and compares the names that they expose.
func TestNames(t *testing.T) {
	t.Parallel()
	for role, start := range roles {
		parallel(t, role, func(t *testing.T) {
			was, is := start(t, newest), start(t, current)
			compare := func(what string, names func(*node) []string) {
				for i := range was {
					noneLost(t, what+" of "+was[i].name, names(was[i]), names(is[i]))
				}
			}
			compare("CONFIG parameters", configNames)
			compare("INFO fields", infoNames)
			compare("metrics", metricNames)
			if role != "sidecar" { // it refuses the operator's commands
				compare("--json fields", func(n *node) []string { return cliJSONNames(n, role) })
			}
			if role == "single" {
				compare("commands", commandNames)
				compare("routes", routeNames)
			}
		})
	}
}

// without returns the sorted elements of all that are not in others.
func without(all, others []string) []string {
	rest := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
	slices.Sort(rest)
	return slices.Compact(rest)
}

// noneLost fails if one of a release's names is missing now.
func noneLost(t *testing.T, what string, was, is []string) {
	t.Helper()
	if len(was) == 0 {
		t.Errorf("found no %s in the release", what)
	}
	if lost := without(was, is); len(lost) > 0 {
		t.Errorf("lost %s: %s", what, strings.Join(lost, ", "))
	}
}

// matches returns the first group of each match.
func matches(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

// commandNames returns commands and subcommands, and the keywords that COMMAND DOCS gives for each.
func commandNames(n *node) (names []string) {
	for _, c := range n.do("COMMAND").([]any) {
		for _, c := range append(c.([]any)[9].([]any), c) {
			name := c.([]any)[0].(string)
			names = append(names, name)
			for _, token := range matches(` token ([A-Z-]+)`, fmt.Sprint(n.do("COMMAND DOCS "+name))) {
				names = append(names, name+" "+token)
			}
		}
	}
	return names
}

func configNames(n *node) (names []string) {
	for pair := range slices.Chunk(n.do("CONFIG GET *").([]any), 2) {
		names = append(names, pair[0].(string))
	}
	return names
}

// infoNames returns the fields of INFO, and the parts of those such as db0:keys=1,expires=0.
func infoNames(n *node) (names []string) {
	_, _ = n.try("NOSUCHCOMMAND") // for an errorstat line
	// Which commands and errors have occurred depends on timing.
	perEvent := regexp.MustCompile(`^(cmdstat|errorstat|latency_percentiles_usec)_.*`)
	for name, value := range n.info() {
		name = perEvent.ReplaceAllString(name, "$1")
		names = append(names, name)
		for _, part := range matches(`(?:^|,)([\w.]+)=`, value) {
			names = append(names, name+":"+part)
		}
	}
	return names
}

// metricNames returns each metric with its type, and with each of its labels.
func metricNames(n *node) []string {
	_, text := n.request(n.admin+"/metrics", "")
	names := matches(`(?m)^# TYPE (.+)`, text)
	for _, series := range matches(`(?m)^(\w+\{.*)\}`, text) {
		name, labels, _ := strings.Cut(series, "{")
		for _, label := range matches(`(\w+)="[^"]*"`, labels) {
			names = append(names, name+"{"+label+"}")
		}
	}
	return names
}

// jsonArguments has calls of the subcommands that need arguments, or print more with them.
var jsonArguments = map[string][]string{
	"status":   {"", "--for 10ms"},
	"why":      {"three:acme", "three:203.0.113.77", "login:eve", "ann"},
	"block":    {"three:203.0.113.77 --for 1h --note abuse"},
	"shards":   {"list"},
	"check":    {"--rules testdata/rules.yaml --envoy-rules testdata/envoy.yaml"},
	"unblock":  {"three:203.0.113.77"},
	"override": {"", "three:203.0.113.78 9 9/h --for 1h --note trial", "three:203.0.113.78 --end"},
	"grant":    {"credits:ann 5 --id order-1"},
	"usage":    {"pro"},
	"erase":    {"metered:leaver --yes"},
	"apply":    {"testdata/policies.yaml --dry-run"},
	"config":   {"history", "show", "diff", "rollback 3 --dry-run"},
}

// cliJSONNames returns the fields of every subcommand that has --json in the newest release.
func cliJSONNames(n *node, role string) (names []string) {
	n.do("OVERRIDE SET three 203.0.113.77 BLOCK; LIMIT metered leaver")
	for _, sub := range newest.subcommands(n.t) {
		// Only nodes of clusters have shards, and check needs no server, so one role is enough for it.
		if !strings.Contains(newest.helpOf(n.t, sub), "\n  --json") || (sub == "shards" && role == "single") || (sub == "check" && role != "single") {
			continue
		}
		calls := jsonArguments[sub]
		if sub == "import" {
			calls = []string{"redis://" + newImportSource(n.t).addr}
		}
		if calls == nil {
			calls = []string{""}
		}
		for _, args := range calls {
			if sub != "check" {
				args += " --addr " + n.addr
			}
			// The exit code may say that a key is refused.
			out, err := n.build.try(n.t, append([]string{sub, "--json"}, strings.Fields(args)...)...)
			var v map[string]any
			if json.Unmarshal([]byte(out), &v) != nil {
				n.t.Fatalf("%s: %s --json %s prints %q: %v", n, sub, args, out, err)
			}
			if _, ok := v["info"].(map[string]any); ok {
				v["info"] = map[string]any{} // see infoNames
			}
			names = append(names, jsonNames(sub+" ", v)...)
		}
	}
	return names
}

// newImportSource starts a server that stands in for Redis. stint import copies one of its keys and skips the other.
func newImportSource(t *testing.T) *node {
	n := newNode(t, "source", noRules...).start(newest)
	n.do("SET imported:number 1; THROTTLE imported:bucket 1 1/h")
	return n
}

// jsonNames returns the path of each field in a decoded value, and its type unless it is null.
func jsonNames(path string, v any) []string {
	names := []string{path}
	switch v := v.(type) {
	case nil:
	case map[string]any:
		for name, field := range v {
			names = append(names, jsonNames(path+"."+name, field)...)
		}
	case []any:
		for _, element := range v {
			names = append(names, jsonNames(path+"[]", element)...)
		}
	default:
		names = append(names, fmt.Sprintf("%s (%T)", path, v))
	}
	return names
}

// routeNames returns the routes that answer on each port, with their status, headers and JSON fields. A server
// cannot list its routes, so the candidates are the paths in those files of the newest release that use net/http.
func routeNames(n *node) (names []string) {
	source, err := tool(root, nil, "git", "grep", "-h", "--all-match", "-e", `"net/http"`, "-e", `"/`, newest.commit,
		"--", "server/*.go", "cmd/stint/*.go", ":!*_test.go")
	must(n.t, err)
	ports := map[string]string{"admin": n.admin, "pprof": n.pprof, "http": n.http}
	// Routes that need more than their path.
	suffix := map[string]string{"/limit/": "three/route", "/check/": "key", "/debug/pprof/profile": "?seconds=1"}
	bodies := map[string]string{"/v1/check": `{"checks":[{"policy":"three","key":"route","cost":3}]}`}
	for port, addr := range ports {
		for _, path := range without(matches(`"(/[\w./]*)"`, source), nil) {
			resp, body := n.request(addr+path+suffix[path], bodies[path], "X-Forwarded-Method", "GET", "X-Forwarded-Host", "example.com", "X-Forwarded-Uri", "/policy", "X-Api-Key", "used")
			if resp.StatusCode == http.StatusNotFound {
				continue
			}
			route := port + " " + path + " "
			names = append(names, route+resp.Status)
			if port != "http" { // the JSON under /api/ is private to the admin UI
				continue
			}
			for header := range resp.Header {
				names = append(names, route+header)
			}
			if v := any(nil); json.Unmarshal([]byte(body), &v) == nil {
				names = append(names, jsonNames(route, v)...)
			}
		}
	}
	return names
}
