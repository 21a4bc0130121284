package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gomodule/redigo/redis"
)

const (
	clusterCostTable = "cluster-cost"
	clusterCPUColumn = "CPU, µs"
	idleRow          = "idle, per second"
)

// clusterLoad is a row of the cluster-cost table.
type clusterLoad struct {
	row   string
	shape loadShape
}

// clusterLoads ascend, so that no load is charged for work that remains from a heavier one.
var clusterLoads = []clusterLoad{
	{"100 requests/s", openLoopShape(100)},
	{"1k requests/s", openLoopShape(1000)},
	{"-c 51 -P 1", loadShape{conns: twoLimitsConns, depth: 1}},
	{"-c 51 -P 16", loadShape{conns: twoLimitsConns, depth: 16}},
}

// planClusterCost is like planTwoLimits, for three nodes and for a primary with two replicas, from idle to full load.
func (r *benchRun) planClusterCost(p program) tablePlan {
	stint := subject{name: "stint", deployment: p.newDeployment("strict", 3), request: twoLimitsCheck}
	peer := subject{name: r.peer.name, deployment: r.peer.newDeployment("always", 3), request: luaTwoLimits.forBuiltInGenerator(awaitReplica)}
	plan := r.planStepPerSubject(clusterCostTable, 3, measureClusterCost, stint, peer)
	plan.rows = []string{idleRow}
	for _, l := range clusterLoads {
		plan.rows = append(plan.rows, l.row)
	}
	for _, column := range []string{clusterCPUColumn, p50Column, p99Column} {
		plan.columns = append(plan.columns, stint.name+" "+column, peer.name+" "+column)
	}
	const afterCPUColumns = 2
	ratioColumn := "CPU, " + r.ratioLabel
	plan.addRatioColumn(ratioColumn, plan.columns[0], plan.columns[1])
	plan.columns = slices.Insert(plan.columns, afterCPUColumns, ratioColumn)
	return plan
}

// measureClusterCost measures all rows on one start of the servers.
//
// A row must include the removal of as many receipts as it stores. So in a standard run, the five rows together last
// as long as a receipt's default TTL of 30 s, and stint runs them twice: the receipts of each row's first pass expire
// during its second. Only the idle row is measured in the first pass, because its second follows the full load.
func measureClusterCost(ctx context.Context, r *benchRun, t *table, s subject) error {
	rowDuration := 6 * r.flushCycle()
	return r.withServers(ctx, s.deployment, func(on *server) error {
		if err := prepareSubject(ctx, t, s, on, manyKeys); err != nil {
			return err
		}
		// The work that remains from creating the keys must not count as idle.
		if err := sleep(ctx, 2*r.flushCycle()); err != nil {
			return err
		}
		idleCPU, err := on.measureIdleCPU(ctx, rowDuration)
		if err != nil {
			return fmt.Errorf("idle: %w", err)
		}
		t.add(idleRow, s.name+" "+clusterCPUColumn, idleCPU)

		newJob := func(l clusterLoad) job {
			j := job{request: s.request, loadShape: l.shape, keys: manyKeys, duration: rowDuration, round: t.round}
			if on.raft && j.rate == 0 { // a Redis replica takes no writes
				for _, follower := range on.nodes[1:] {
					j.followers = append(j.followers, follower.addr)
				}
			}
			return j
		}
		if s.request == twoLimitsCheck {
			for _, l := range clusterLoads {
				if _, _, err := r.runJob(ctx, on, newJob(l)); err != nil {
					return fmt.Errorf("warm up at %s: %w", l.row, err)
				}
			}
			if err := sleep(ctx, rowDuration); err != nil {
				return err
			}
		}
		for _, l := range clusterLoads {
			result, cpu, err := r.runJob(ctx, on, newJob(l))
			if err != nil {
				return fmt.Errorf("%s: %w", l.row, err)
			}
			t.add(l.row, s.name+" "+clusterCPUColumn, cpu)
			t.add(l.row, s.name+" "+p50Column, result.p50)
			t.add(l.row, s.name+" "+p99Column, result.p99)
		}
		return nil
	})
}

// measureIdleCPU waits for d, and returns the CPU time of all nodes in µs per second.
func (s *server) measureIdleCPU(ctx context.Context, d time.Duration) (float64, error) {
	before, err := s.readCPU()
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if err := sleep(ctx, d); err != nil {
		return 0, err
	}
	after, err := s.readCPU()
	if err != nil {
		return 0, err
	}
	return (after - before) / time.Since(start).Seconds(), nil
}

// readCPU is like readInfoAndCPU, but asks for only one section of INFO. All sections would take a noticeable share
// of an idle cluster's CPU time.
func (s *server) readCPU() (cpu float64, err error) {
	for _, p := range s.nodes {
		info, err := redis.String(p.sendCommand("INFO", "CPU"))
		if err != nil {
			return 0, fmt.Errorf("INFO: %w", err)
		}
		cpu += cpuMicroseconds(info)
	}
	return cpu, nil
}
