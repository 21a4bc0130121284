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
	// twoLimitsCheck is what the Python and Node.js middleware send in docs/guides/api-limits.md. The TTL follows from
	// that guide's timeout of 5 seconds.
	twoLimitsCheck = request{
		command:   "CHECK user u:# 1 org o:# 1 ID request-id% TTL 7000ms UNLESSBLOCKED 203.0.113.7 WITH MODES",
		denial:    http.StatusTooManyRequests,
		decisions: 2,
	}
	luaTwoLimits = request{command: fmt.Sprintf("EVALSHA %x 2 user:u:# org:o:# 100 60000 1000 60000", sha1.Sum([]byte(twoLimitsScript)))}
)

// planTwoLimits plans the table that compares the CPU time of the API guide's CHECK with that of one script for the
// same limits, at equal durability.
func (r *benchRun) planTwoLimits(p program) tablePlan {
	single := []subject{
		{name: "stint", deployment: p.newDeployment("interval", 1), request: twoLimitsCheck},
		{name: r.peer.name, deployment: r.peer.newDeployment("everysec", 1), request: luaTwoLimits},
	}
	replicated := []subject{
		{name: "stint", deployment: p.newDeployment("strict", 3), request: twoLimitsCheck},
		{name: r.peer.name, deployment: r.peer.newDeployment("always", 3), request: luaTwoLimits.forBuiltInGenerator(awaitReplica)},
	}
	column := func(s subject) string { return s.name + ", µs" }
	plan := tablePlan{table: r.report.getOrAddTable(twoLimitsTable), rounds: 3}
	for _, row := range []struct {
		name     string
		subjects []subject
		shape    loadShape
		keys     int64
	}{
		// With manyKeys, no user comes near the limit of 100.
		{"one node, busy", single, pipelinedShapes(1)[0], manyKeys},
		{"three nodes, busy", replicated, pipelinedShapes(1)[0], manyKeys},
		// The receipts from creating the keys expire during the measurement, so they must not outnumber its requests.
		{"three nodes, 1k/s", replicated, openLoopShape(1000), fewKeys},
	} {
		if !r.isRowSelected(plan.name, row.name) {
			continue
		}
		plan.rows = append(plan.rows, row.name)
		for _, s := range row.subjects {
			ownColumn := column(s)
			s.name += ", " + row.name
			plan.steps = append(plan.steps, step{name: s.name, measure: func(ctx context.Context) error {
				return r.withServers(ctx, s.deployment, func(on *server) error {
					if err := prepareSubject(ctx, plan.table, s, on, row.keys); err != nil {
						return err
					}
					// Run for longer than the receipts' TTL, to include the cost of expiring receipts.
					_, cpu, err := r.runJob(ctx, on, job{request: s.request, loadShape: row.shape, keys: row.keys, duration: 25 * r.duration, round: plan.round})
					if err == nil {
						plan.add(row.name, ownColumn, cpu)
					}
					return err
				})
			}})
		}
	}
	plan.addRatioColumn(r.ratioLabel, column(single[0]), column(single[1]))
	return plan
}
