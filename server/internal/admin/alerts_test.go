package admin

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/backend/upstream"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

const alertsFile = "../../../docs/alerts.yaml"

// alertFile is what Prometheus takes as a file of rules, as far as it is used.
type alertFile struct {
	Groups []struct {
		Name  string
		Rules []alertRule
	}
}

type alertRule struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

func alerts(t *testing.T) []alertRule {
	t.Helper()
	data, err := os.ReadFile(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	var f alertFile
	dec := yaml.NewDecoder(bytes.NewReader(data))
	dec.KnownFields(true)
	if err := dec.Decode(&f); err != nil {
		t.Fatal(err)
	}
	var rules []alertRule
	for _, g := range f.Groups {
		if g.Name == "" || len(g.Rules) == 0 {
			t.Error("a group has no name or no rules")
		}
		rules = append(rules, g.Rules...)
	}
	return rules
}

// sidecar is a node whose upstream never answers.
func sidecar(t *testing.T) *introspect.Server {
	s := full()
	ks, _ := engine.New(engine.Options{Shards: 1})
	s.Sidecar = upstream.New(upstream.Options{
		Addrs: []string{"upstream:6390"}, Keyspace: ks, Timeout: time.Second, Log: slog.New(slog.DiscardHandler),
		Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed },
	})
	s.Sidecar.Start(new(command.Table), nil)
	t.Cleanup(s.Sidecar.Close)
	return s
}

var label = regexp.MustCompile(`\$labels\.([a-z_]+)`)

// TestAlertsUseMetricsThatExist fails when a metric or the value of a label is
// renamed and the rules are not: such a rule never fires, and nobody notices.
func TestAlertsUseMetricsThatExist(t *testing.T) {
	all := scrape(t, sharded(3))
	maps.Copy(all, scrape(t, sidecar(t)))
	shown := labelsOf(all)
	for _, r := range alerts(t) {
		shown.check(t, r.Alert, r.Expr)
	}
}

// TestAlertTemplatesRender fails for an annotation that Prometheus would replace with an error.
func TestAlertTemplatesRender(t *testing.T) {
	labels := map[string]string{"namespace": "", "instance": "", "job": "", "mode": "", "policy": "", "cause": "", "option": "", "shard": ""}
	funcs := template.FuncMap{"humanize": strings.Clone, "humanizeDuration": strings.Clone}
	for _, r := range alerts(t) {
		for _, text := range r.Annotations {
			annotation, err := template.New(r.Alert).Funcs(funcs).Option("missingkey=error").Parse(`{{ $labels := . }}{{ $value := "1" }}` + text)
			if err != nil {
				t.Fatal(err)
			}
			if err := annotation.Execute(io.Discard, labels); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestAlertsAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range alerts(t) {
		if seen[r.Alert] || !strings.HasPrefix(r.Alert, "Stint") {
			t.Errorf("%q is there twice, or does not begin with Stint", r.Alert)
		}
		seen[r.Alert] = true
		if s := r.Labels["severity"]; s != "page" && s != "ticket" {
			t.Errorf("%s has the severity %q", r.Alert, s)
		}
		if r.For != "" {
			if _, err := time.ParseDuration(r.For); err != nil {
				t.Errorf("%s: %v", r.Alert, err)
			}
		}
		if !strings.Contains(r.Annotations["summary"], "{{ $labels.") || len(r.Annotations["description"]) < 20 {
			t.Errorf("%s does not say where and what to do", r.Alert)
		}
		for _, m := range groupedBy.FindAllStringSubmatch(r.Expr, -1) {
			if strings.Contains(m[1], "job") && !strings.Contains(m[1], "namespace") {
				t.Errorf("%s has %s, which mixes releases of one name in two namespaces", r.Alert, m[0])
			}
		}
		// What a sum by job leaves is the job and its namespace.
		for _, text := range r.Annotations {
			for _, m := range label.FindAllStringSubmatch(text, -1) {
				byJob := strings.HasPrefix(r.Expr, "sum by (namespace, job)") || (strings.HasPrefix(r.Expr, "max by (namespace, job)") && !strings.Contains(r.Expr, "group_right"))
				if (byJob && m[1] != "job" && m[1] != "namespace") || !slices.Contains([]string{"namespace", "job", "instance", "mode", "policy", "cause", "option", "shard"}, m[1]) {
					t.Errorf("%s speaks of $labels.%s, which its result has not", r.Alert, m[1])
				}
			}
		}
	}
}
