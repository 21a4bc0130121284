package main

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// shardRun measures the savings and overhead of sharding. It uses a fixed amount of work, because sharding cannot
// raise throughput on a machine with few cores.
type shardRun struct {
	*benchRun
	stint program
	keys  int64 // number of keys in the largest load
}

// addStep adds a row that is measured on n new shards.
func (r *shardRun) addStep(p *tablePlan, row string, n int, measure func(context.Context, shardSet) error) {
	if r.isRowSelected(p.name, row) {
		p.steps = append(p.steps, step{name: row, measure: func(ctx context.Context) error {
			return withShards(ctx, r.dir, r.stint, n, func(set shardSet) error { return measure(ctx, set) })
		}})
	}
}

// addBalancedStep is like addStep, but first spreads the slots evenly across the shards.
func (r *shardRun) addBalancedStep(p *tablePlan, row string, n int, measure func(context.Context, shardSet, *slotMap) error) {
	r.addStep(p, row, n, func(ctx context.Context, set shardSet) error {
		if err := set.rebalance(ctx); err != nil {
			return err
		}
		owners, err := set.awaitAgreedSlotMap(ctx)
		if err != nil {
			return err
		}
		return measure(ctx, set, owners)
	})
}

const (
	busiestColumn = "busiest process, CPU s"
	totalColumn   = "all processes, CPU s"
	memoryColumn  = "key memory a node, MB"

	// shardConns is a connection count that divides evenly among 1, 4 or 12 nodes.
	shardConns = 48
)

// planShardLoads plans the "shards" table, which sends one THROTTLE for each of many new keys. Routed clients send
// each key to its shard's leader, and other clients use any node. Raft's cost is per commit, so sharding saves the
// most when each shard has enough clients to fill its batches.
func (r *shardRun) planShardLoads() tablePlan {
	p := tablePlan{table: r.report.getOrAddTable("shards"), rounds: 3}
	const depth = 16
	keys := r.keys * 24 / 100
	add := func(name string, n, conns int, routed bool) (row string) {
		row = fmt.Sprintf("%s -c %d -P %d", name, conns, depth)
		r.addBalancedStep(&p, row, n, func(ctx context.Context, set shardSet, owners *slotMap) error {
			work, nodes := map[*process][]int64{}, set.nodes()
			for key := range keys {
				to := nodes[key%int64(len(nodes))]
				if routed {
					to = owners[slotOf("k:#", key)]
				}
				work[to] = append(work[to], key)
			}
			used, err := set.measureResourceUsage(ctx, func() error {
				return sendOncePerKey(ctx, throttle.command, loadShape{conns: conns, depth: depth}, work)
			})
			if err != nil || used.keys != keys {
				return cmp.Or(err, fmt.Errorf("the shards have %d keys instead of %d", used.keys, keys))
			}
			p.add(row, busiestColumn, used.busiest)
			p.add(row, totalColumn, used.total)
			p.add(row, memoryColumn, used.keyMemory/1e6)
			return nil
		})
		return row
	}
	one := add("1 shard", 1, shardConns, true)
	for _, conns := range []int{shardConns, 4 * shardConns} {
		routed, plain := add("4 shards, routed", 4, conns, true), add("4 shards, any node", 4, conns, false)
		p.ratios = append(p.ratios,
			ratio{cell{routed, "busiest × 1 shard"}, cell{routed, busiestColumn}, cell{one, busiestColumn}},
			ratio{cell{routed, "memory × 1 shard"}, cell{routed, memoryColumn}, cell{one, memoryColumn}},
			ratio{cell{plain, "all × routed"}, cell{plain, totalColumn}, cell{routed, totalColumn}})
	}
	return p
}

// planLimitAll plans the table for LIMITALL with two limits. Each request goes to the leader of the first limit's
// shard.
func (r *shardRun) planLimitAll() tablePlan {
	const within, across, cpuColumn, rateColumn = "within a shard", "across two shards", "all processes, CPU µs a request", "requests a second"
	p := tablePlan{table: r.report.getOrAddTable("limitall"), rounds: 3}
	const depth = 16
	name := func(where string) string { return fmt.Sprintf("%s -P %d", where, depth) }
	for _, where := range []string{within, across} {
		row, requests := name(where), r.keys/50
		r.addBalancedStep(&p, row, 4, func(ctx context.Context, set shardSet, owners *slotMap) error {
			work := map[*process][]int64{}
			for key, n := int64(0), int64(0); n < requests; key++ {
				if to := owners[slotOf("p1:u:#", key)]; (to == owners[slotOf("p2:#:team", key)]) == (where == within) {
					work[to] = append(work[to], key)
					n++
				}
			}
			var took time.Duration
			used, err := set.measureResourceUsage(ctx, func() error {
				defer func(begun time.Time) { took = time.Since(begun) }(time.Now())
				return sendOncePerKey(ctx, "LIMITALL p1 u:# 1 p2 #:team 1", loadShape{conns: shardConns, depth: depth}, work)
			})
			if err != nil || used.keys != 2*requests {
				return cmp.Or(err, fmt.Errorf("the shards have %d keys instead of %d", used.keys, 2*requests))
			}
			p.add(row, cpuColumn, 1e6*used.total/float64(requests))
			p.add(row, rateColumn, float64(requests)/took.Seconds())
			return nil
		})
	}
	p.ratios = append(p.ratios, ratio{cell{name(across), "CPU × within"}, cell{name(across), cpuColumn}, cell{name(within), cpuColumn}})
	return p
}
