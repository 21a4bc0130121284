package main

import (
	"context"
	"crypto/sha1"
	_ "embed"
	"fmt"
	"net/http"
)

const twoLimitsTable = "two-limits"

//go:embed twolimits.lua
var twoLimitsScript string

var (
	// twoLimitsCheck is what the Python and Node.js middleware send in docs/guides/api-limits.md.
	twoLimitsCheck = request{
		command:   "CHECK user u:# 1 org o:# 1 ID request-id% UNLESSBLOCKED 203.0.113.7 WITH MODES",
		denial:    http.StatusTooManyRequests,
		decisions: 2,
	}
	luaTwoLimits = request{command: fmt.Sprintf("EVALSHA %x 2 user:u:# org:o:# 100 60000 1000 60000", sha1.Sum([]byte(twoLimitsScript)))}
)

// twoLimitsConns can be divided evenly among three nodes.
const twoLimitsConns = 51

// twoLimitsSubject sends the API guide's CHECK to one node with the default durability.
func (p program) twoLimitsSubject(name string) subject {
	return subject{name: name, deployment: p.newDeployment("interval", 1), request: twoLimitsCheck}
}

// planTwoLimits plans the table that compares the CPU time of two ways to enforce the API guide's limits.
func (r *benchRun) planTwoLimits(ours, other subject) tablePlan {
	subjects := []subject{ours, other}
	column := func(s subject) string { return s.name + ", µs" }
	plan := tablePlan{table: r.report.getOrAddTable(twoLimitsTable), rounds: 3}
	for _, depth := range []int{1, 16} {
		row := rowName("one node,", depth)
		if !r.isRowSelected(plan.name, row) {
			continue
		}
		plan.rows = append(plan.rows, row)
		for _, s := range subjects {
			ownColumn := column(s)
			s.name += ", " + row
			plan.steps = append(plan.steps, step{name: s.name, optional: s.optional, measure: func(ctx context.Context) error {
				return r.withServers(ctx, s.deployment, func(on *server) error {
					cpu, err := r.measureTwoLimits(ctx, plan.table, depth, s, on)
					if err == nil {
						plan.add(row, ownColumn, cpu)
					}
					return err
				})
			}})
		}
	}
	plan.addRatioColumn(r.ratioLabel, column(ours), column(other))
	return plan
}

// measureTwoLimits returns the server's CPU time per request, in µs.
func (r *benchRun) measureTwoLimits(ctx context.Context, t *table, depth int, s subject, on *server) (cpu float64, err error) {
	// With manyKeys, no user comes near the limit of 100.
	if err := prepareSubject(ctx, t, s, on, manyKeys); err != nil {
		return 0, err
	}
	j := job{request: s.request, conns: twoLimitsConns, depth: depth, keys: manyKeys, duration: 20 * r.duration}
	if s.request == twoLimitsCheck {
		warmUp := j
		warmUp.duration *= 4 // longer than the default TTL, so that receipts expire as fast as they are made
		if _, _, err := r.runJob(ctx, on, warmUp); err != nil {
			return 0, fmt.Errorf("warm up: %w", err)
		}
	}
	_, cpu, err = r.runJob(ctx, on, j)
	return cpu, err
}
