package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/stint-dev/stint/bench/internal/load"
)

const (
	staleFlag = "--stale-denials"

	peakColumn = "peak denials/s"
	// noProxySuffix marks the rows in which denied requests bypass the proxy, so that only the latency inside the
	// cluster is measured.
	noProxySuffix = ", no client hop"
)

// planDenials plans the table that measures denied requests while allowed requests run concurrently, under
// simulated cloud latency.
func (r *benchRun) planDenials(p program) tablePlan {
	subjects := []subject{
		{name: "stint", deployment: p.newDeployment("strict", 3).withCloudLatency()},
		{name: "stint " + staleFlag, deployment: p.newDeployment("strict", 3, staleFlag).withCloudLatency()},
	}
	part := r.planStepPerSubject("denials", 3, measureDenials, subjects...)
	for _, hop := range []string{"", noProxySuffix} {
		base, row := subjects[0].name+hop, subjects[1].name+hop
		part.rows = append(part.rows, base, row)
		part.ratios = append(part.ratios,
			ratio{at: cell{row, "p50 ÷ default"}, of: cell{row, p50Column}, to: cell{base, p50Column}},
			ratio{at: cell{row, "peak ÷ default"}, of: cell{row, peakColumn}, to: cell{base, peakColumn}})
	}
	return part
}

func measureDenials(ctx context.Context, r *benchRun, t *table, s subject) error {
	const keys = 1000
	// The prefix d: keeps these keys apart from the k: keys of the allowed requests.
	denied := request{command: "THROTTLE d:# 1 1/h", wantDenied: true}
	return r.withServers(ctx, s.deployment, func(on *server) error {
		for _, q := range []request{throttle, denied} {
			if _, err := load.Run(ctx, load.Config{Addr: on.nodes[0].addr, Command: q.command, Conns: 4, Pipeline: 256, Keys: keys}); err != nil {
				return fmt.Errorf("create the keys: %w", err)
			}
		}
		for _, way := range []struct{ row, addr string }{{s.name, on.leaderAddr()}, {s.name + noProxySuffix, on.nodes[0].addr}} {
			beside := func(j job) (denials, allowed jobResult, err error) {
				var both sync.WaitGroup
				var other error
				both.Go(func() {
					allowed, other = job{request: throttle, loadShape: openLoopShape(1000), keys: keys, round: t.round, duration: j.duration}.runBuiltInGenerator(ctx, on.leaderAddr())
				})
				denials, err = j.runBuiltInGenerator(ctx, way.addr)
				both.Wait()
				return denials, allowed, errors.Join(err, other)
			}
			paced, allowed, err := beside(job{request: denied, loadShape: openLoopShape(10_000), keys: keys, round: t.round, duration: 3 * r.duration})
			if err != nil {
				return err
			}
			peak, _, err := beside(job{request: denied, loadShape: pipelinedShapes(1)[0], keys: keys, round: t.round, duration: 2 * r.duration})
			if err != nil {
				return err
			}
			t.add(way.row, "denials/s", paced.rate)
			t.add(way.row, p50Column, paced.p50)
			t.add(way.row, p99Column, paced.p99)
			t.add(way.row, "allowed, p99, ms", allowed.p99)
			t.add(way.row, peakColumn, peak.rate)
		}
		return nil
	})
}
