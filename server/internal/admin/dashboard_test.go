package admin

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dashboard is what Grafana imports, as far as this test looks at it.
type dashboard struct {
	Templating struct {
		List []struct{ Name, Definition string }
	}
	Panels []struct {
		ID                       int
		Type, Title, Description string
		GridPos                  struct{ X, Y, W, H int }
		Datasource               struct{ UID string }
		Targets                  []struct{ Expr, LegendFormat string }
	}
}

// TestDashboardUsesMetricsThatExist fails when a metric or label is renamed and the
// dashboard is not: its panel would be empty, which looks as if all were well.
func TestDashboardUsesMetricsThatExist(t *testing.T) {
	data, err := os.ReadFile("../../../docs/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var d dashboard
	if err := json.Unmarshal(data, &d); err != nil {
		t.Fatal(err)
	}
	shown := labelsOf(scrape(t, sharded(3)))
	variables := []string{"__rate_interval"}
	for _, v := range d.Templating.List {
		variables = append(variables, v.Name)
		if inner, ok := strings.CutPrefix(v.Definition, "label_values("); ok {
			shown.check(t, "the variable "+v.Name, strings.TrimSuffix(inner, ")"))
		}
	}
	ids, right, bottom := map[int]bool{}, 0, 0
	for _, p := range d.Panels {
		if ids[p.ID] {
			t.Errorf("%q has the id of another panel", p.Title)
		}
		ids[p.ID] = true
		if g := p.GridPos; (g.X < right && g.Y < bottom) || g.X+g.W > 24 {
			t.Errorf("%q lies over another panel, or beyond the edge", p.Title)
		} else {
			right, bottom = g.X+g.W, g.Y+g.H
		}
		if p.Type == "row" {
			continue
		}
		if !strings.Contains(p.Description, "?") || p.Datasource.UID != "${datasource}" || len(p.Targets) == 0 {
			t.Errorf("%q answers no question, has no query, or is tied to one data source", p.Title)
		}
		for _, q := range p.Targets {
			labels := shown.check(t, p.Title, q.Expr)
			for _, m := range regexp.MustCompile(`\{\{(\w+)\}\}`).FindAllStringSubmatch(q.LegendFormat, -1) {
				if !slices.Contains(labels, m[1]) {
					t.Errorf("%q names its lines after %s, which they do not have", p.Title, m[1])
				}
			}
			for _, m := range regexp.MustCompile(`\$(\w+)`).FindAllStringSubmatch(q.Expr, -1) {
				if !slices.Contains(variables, m[1]) {
					t.Errorf("%q uses $%s, which is no variable", p.Title, m[1])
				}
			}
		}
	}
}
