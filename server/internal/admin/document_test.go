package admin

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md instead of comparing it")

const metricsDocument = "../../../docs/reference/metrics.md"

// metricTables names the tables of the document. A metric goes to the first whose pattern matches its name after stint_.
var metricTables = []struct{ name, pattern string }{
	{"cluster", `raft_`},
	{"shards", `shard_`},
	{"sidecar", `upstream_|sidecar_`},
	{"receipts", `receipts|repeated_|settles_`},
	{"loans", `borrow|loans_|tokens_`},
	{"flushes", `flush|unflushed_|journal_|state_file_|compact`},
	{"memory", `buckets|expired_buckets_|memory_`},
	{"configuration", `policies_|revision|drift_|rules?_|build_|log_`},
	{"commands", `command|error_replies_|auth_|acl_`},
	{"connections", `connections|accept_|received_|sent_|held_|tls_`},
	{"decisions", ``},
}

// diagnosticTables are mostly about the server's internals. They explain the metrics that an alert uses, and only name the others.
var diagnosticTables = []string{"cluster", "shards", "flushes", "sidecar", "loans", "connections", "commands", "receipts"}

// TestMetricsDocumentIsCurrent holds docs/reference/metrics.md to the help texts of the metrics.
// With -update it writes it.
func TestMetricsDocumentIsCurrent(t *testing.T) {
	parts := metricParts(t, sharded(3), sidecar(t))
	doc, err := os.ReadFile(metricsDocument)
	if err != nil {
		t.Fatal(err)
	}
	generated := regexp.MustCompile(`(?s)(<!-- (\w+): written by make docs -->\n).*?<!-- end -->`)
	want := generated.ReplaceAllStringFunc(string(doc), func(part string) string {
		m := generated.FindStringSubmatch(part)
		text, ok := parts[m[2]]
		if !ok {
			t.Errorf("docs/reference/metrics.md has a place for %s, but nothing belongs there", m[2])
		}
		delete(parts, m[2])
		return m[1] + "\n" + text + "\n<!-- end -->"
	})
	if len(parts) > 0 {
		t.Errorf("docs/reference/metrics.md has no place for %v", slices.Sorted(maps.Keys(parts)))
	}
	if *update {
		if err := os.WriteFile(metricsDocument, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(doc) != want {
		t.Error("docs/reference/metrics.md is not what the metrics are: run make docs")
	}
}

// metricParts returns the tables of metricTables, with each metric that one of the nodes has.
func metricParts(t *testing.T, nodes ...*introspect.Server) map[string]string {
	rows := map[string]string{}
	for _, node := range nodes {
		registry := prometheus.NewRegistry()
		registry.MustRegister(&collector{node: node, notReady: func() string { return "" }})
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			name := f.GetName()
			if _, ok := rows[name]; ok {
				continue
			}
			var labels []string
			for _, l := range f.GetMetric()[0].GetLabel() {
				labels = append(labels, l.GetName())
			}
			if labels != nil {
				name += "{" + strings.Join(labels, ", ") + "}"
			}
			rows[f.GetName()] = fmt.Sprintf("| `%s` | %s |\n", name, withCode(f.GetHelp()))
			if got, want := f.GetType().String(), documentedType(f.GetName()); got != want {
				t.Errorf("%s is a %s, but by the page's rule for names it is a %s", f.GetName(), got, want)
			}
		}
	}
	alerted := findAlertedMetrics(t)
	parts := map[string]string{}
	for _, table := range metricTables {
		belongs := regexp.MustCompile("^stint_(" + table.pattern + ")")
		var explained string
		var others []string
		for _, name := range slices.Sorted(maps.Keys(rows)) {
			if !belongs.MatchString(name) {
				continue
			}
			if slices.Contains(diagnosticTables, table.name) && !slices.Contains(alerted, name) {
				others = append(others, "`"+name+"`")
			} else {
				explained += rows[name]
			}
			delete(rows, name)
		}
		introduction := ""
		if explained != "" {
			parts[table.name] = "| metric | meaning |\n| --- | --- |\n" + explained
			introduction = "\nFor diagnosis:\n"
		}
		if others != nil {
			parts[table.name] += introduction + strings.Join(others, ",\n") + ".\n"
		}
	}
	return parts
}

// documentedType returns the type that the page's introduction gives a metric.
func documentedType(name string) string {
	switch {
	case strings.HasSuffix(name, "_total"):
		return "COUNTER"
	case name == "stint_decision_duration_seconds" || name == "stint_command_duration_seconds":
		return "HISTOGRAM"
	}
	return "GAUGE"
}

// findAlertedMetrics returns the metrics in the expressions of the alerts.
func findAlertedMetrics(t *testing.T) (names []string) {
	metric := regexp.MustCompile(`stint_\w+`)
	for _, r := range alerts(t) {
		names = append(names, metric.FindAllString(r.Expr, -1)...)
	}
	return names
}

// codeWord matches command lines, options and the names of metrics.
var codeWord = regexp.MustCompile(`stint (status|top|why|apply|shards [a-z]+)( --[a-z]+)?|(redis-cli )?--[a-z][a-z-]*|\b(stint|process)_[a-z_]+`)

func withCode(text string) string { return codeWord.ReplaceAllString(text, "`$0`") }
