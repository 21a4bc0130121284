package admin

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// metricLabels has the labels of each metric, and the values of each label.
type metricLabels map[string]map[string][]string

var (
	// Values may hold a comma or a brace, so a selector ends only outside of quotes.
	selector   = regexp.MustCompile(`\b(up|ALERTS|(?:stint|process|go)_[a-zA-Z0-9_]+)(?:\{((?:[^"}]|"[^"]*")*)\})?`)
	matcher    = regexp.MustCompile(`([a-z_]+)\s*(=~|!=|!~|=)\s*"([^"]*)"`)
	groupedBy  = regexp.MustCompile(`\b(?:by|on|group_right|group_left) \(([^)]*)\)`)
	fromServer = []string{"job", "instance", "namespace", "container"} // labels that Prometheus adds, the last two in Kubernetes
)

func labelsOf(shown map[string]float64) metricLabels {
	all := metricLabels{
		"up":     {},
		"ALERTS": {"alertname": nil, "alertstate": {"firing", "pending"}},
	}
	for series := range shown {
		name := nameOf(series)
		if all[name] == nil {
			all[name] = map[string][]string{}
		}
		for _, m := range matcher.FindAllStringSubmatch(series[len(name):], -1) {
			all[name][m[1]] = append(all[name][m[1]], m[3])
		}
	}
	return all
}

// check reports metrics, labels and values of labels in an expression that no node has,
// and returns the labels that its result may have.
func (all metricLabels) check(t *testing.T, where, expr string) (labels []string) {
	t.Helper()
	if strings.Count(expr, "(") != strings.Count(expr, ")") {
		t.Errorf("%s: the parentheses do not match in %s", where, expr)
	}
	labels = slices.Clone(fromServer)
	used := selector.FindAllStringSubmatch(expr, -1)
	if len(used) == 0 {
		t.Errorf("%s uses no metric: %s", where, expr)
	}
	for _, s := range used {
		known, ok := all[s[1]]
		if !ok {
			t.Errorf("%s uses %s, which does not exist", where, s[1])
		}
		for name := range known {
			labels = append(labels, name)
		}
		for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
			if slices.Contains(fromServer, m[1]) {
				continue
			}
			values, ok := known[m[1]]
			if !ok {
				t.Errorf("%s asks for %s, which has no label %s", where, s[0], m[1])
			}
			for value := range strings.SplitSeq(m[3], "|") {
				// $policy is a choice on the dashboard, .* any value.
				if !strings.ContainsAny(value, "$*") && !slices.Contains(values, value) {
					t.Errorf("%s asks for %s, and %q does not exist", where, s[0], value)
				}
			}
		}
	}
	for _, m := range groupedBy.FindAllStringSubmatch(expr, -1) {
		for name := range strings.SplitSeq(m[1], ",") {
			name = strings.TrimSpace(name)
			if name != "" && !slices.Contains(labels, name) {
				t.Errorf("%s groups by %s, which no metric in it has: %s", where, name, expr)
			}
		}
	}
	return labels
}
