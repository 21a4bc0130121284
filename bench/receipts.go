package main

import (
	"context"
	"fmt"
)

// receipts measures what request IDs cost.
func (r *run) receipts(p program) part {
	const plain = "LIMIT p1 u:# 1"
	var subjects []subject
	var ratios []ratio
	for _, on := range []subject{{name: "one node", side: p.side("interval", 1)}, {name: "three nodes", side: p.side("strict", 3)}} {
		without := subject{name: on.name + ", no ID", side: on.side, request: request{command: plain}}
		with := subject{name: on.name + ", ID", side: on.side, request: request{command: plain + " ID req-% TTL 1s"}}
		subjects = append(subjects, without, with)
		ratios = append(ratios, ratio{at: cell{with.name, "CPU ÷ no ID"}, of: cell{with.name, cpuColumn}, to: cell{without.name, cpuColumn}})
	}
	part := r.each("receipts", 3, measureIDs, subjects...)
	part.ratios = ratios
	return part
}

// measureIDs creates the keys, and measures a load on them.
func measureIDs(ctx context.Context, r *run, t *table, s subject) error {
	return r.with(ctx, s.side, func(on *server) error {
		j := job{request: s.request, shape: pipelines(16)[0], keys: manyKeys}
		if _, err := j.runBuiltIn(ctx, on.nodes[0].addr); err != nil {
			return fmt.Errorf("create the keys: %w", err)
		}
		j.duration = 3 * r.flushCycle() // long enough that receipts expire
		return r.measureJob(ctx, t, s.name, on, j)
	})
}
