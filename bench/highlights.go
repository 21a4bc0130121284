package main

import (
	"context"
	"fmt"
	"regexp"
)

const highlightsTable = "highlights"

// highlight is a published row that compares two cells of an extra table.
type highlight struct {
	row            string
	only           string // selects the extra table's rows, as -only does
	ours, baseline cell
}

// planHighlights plans the table that has one row each from the tables embedded, limiters and shards.
func (r *benchRun) planHighlights(p program) tablePlan {
	highlights := []highlight{{
		row:      "embedded call, ns",
		only:     "^embedded:",
		ours:     cell{"Direct, Limit", callColumn},
		baseline: cell{"x/time/rate, by key in a map", callColumn},
	}, {
		row:      "library's script -P 16, server CPU, µs",
		only:     "^limiters: express.* -P 16$",
		ours:     cell{"express.lua, stint -P 16", cpuColumn},
		baseline: cell{"express.lua, " + r.peer.name + " -P 16", cpuColumn},
	}, {
		row:      "four shards, CPU of the busiest node, s",
		only:     "^shards: (1 shard|4 shards, routed -c 192)",
		ours:     cell{"4 shards, routed -c 192 -P 16", busiestColumn},
		baseline: cell{"1 shard -c 48 -P 16", busiestColumn},
	}}
	plan := tablePlan{table: r.report.getOrAddTable(highlightsTable), rounds: 3}
	for _, h := range highlights {
		if !r.isRowSelected(plan.name, h.row) {
			continue
		}
		plan.rows = append(plan.rows, h.row)
		plan.steps = append(plan.steps, step{name: h.row, measure: func(ctx context.Context) error { return r.measureHighlight(ctx, plan.table, p, h) }})
	}
	plan.addRatioColumn("ratio", "stint", "baseline")
	return plan
}

// measureHighlight runs one round of the highlight's extra table, and copies two cells to t.
func (r *benchRun) measureHighlight(ctx context.Context, t *table, p program, h highlight) error {
	extras := &benchRun{options: r.options, dir: r.dir, peer: r.peer}
	extras.only = regexp.MustCompile(h.only)
	for _, source := range extras.planExtras(p) {
		if len(source.steps) == 0 {
			continue
		}
		if err := source.runRounds(ctx, 1); err != nil {
			return err
		}
		if source.values[h.ours] != nil && source.values[h.baseline] != nil {
			t.add(h.row, "stint", source.values[h.ours][0])
			t.add(h.row, "baseline", source.values[h.baseline][0])
			return nil
		}
	}
	return fmt.Errorf("-only %q did not measure the cells %q and %q", h.only, h.ours, h.baseline)
}
