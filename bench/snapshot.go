package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

const (
	snapshotTable = "snapshot"
	// snapshotRate is the load in requests per second. It is kept low, because near saturation queueing would hide
	// the stalls.
	snapshotRate = 3000
)

// planSnapshot plans the table that measures latency while a leader takes a snapshot and deletes its oldest
// snapshot.
func (r *benchRun) planSnapshot(p program) tablePlan {
	return r.planStepPerSubject(snapshotTable, 7, measureSnapshot, subject{name: stintCluster, deployment: p.newDeployment("strict", 3), request: throttle})
}

func measureSnapshot(ctx context.Context, r *benchRun, t *table, s subject) error {
	keys := 2 * r.keyCounts[0] // 2 million in a standard run
	on, err := r.reuseOrStartServers(ctx, s, func(on *server) error { return on.fillForSnapshots(ctx, s.command, keys) })
	if err != nil {
		return err
	}
	c := load.Config{Addr: on.leaderAddr(), Command: s.command, Conns: conns, Pipeline: 1, Keys: keys, Rate: snapshotRate, Seed: uint64(t.round), Duration: 2 * r.flushCycle()}
	want, err := on.countSnapshots()
	if err != nil {
		return err
	}
	without, err := load.Run(ctx, c)
	if err != nil {
		return err
	}
	var took time.Duration
	c.Duration = time.Minute
	c.During = func() error {
		begin := time.Now()
		_, err := on.nodes[0].sendCommand("RAFT", "SNAPSHOT")
		took = time.Since(begin)
		return err
	}
	during, err := load.Run(ctx, c)
	if err != nil {
		return err
	}
	want[0]++
	got, err := on.countSnapshots()
	switch {
	case err != nil:
		return err
	case !slices.Equal(got, want):
		return fmt.Errorf("the nodes' snapshot counts are %v, expected %v", got, want)
	case !on.isLeader(on.nodes[0]):
		return fmt.Errorf("the node at %s is no longer the leader", on.leaderAddr())
	case during.Requests == 0 || during.Refused+without.Refused > 0:
		return fmt.Errorf("expected at least one request during the snapshot and no denials, got %d requests and %d denials", during.Requests, during.Refused+without.Refused)
	}
	t.add(s.name, "snapshot, s", took.Seconds())
	t.add(s.name, p50Column, 1000*during.Latency(50).Seconds())
	t.add(s.name, p99Column, 1000*during.Latency(99).Seconds())
	t.add(s.name, longestColumn, 1000*during.Latency(100).Seconds())
	t.add(s.name, "p99 without, ms", 1000*without.Latency(99).Seconds())
	return nil
}

// fillForSnapshots creates the keys, and then has each node take two snapshots. Afterwards the log is too short to
// trigger an automatic snapshot, and every measured snapshot has a full-size predecessor to delete.
func (s *server) fillForSnapshots(ctx context.Context, command string, keys int64) error {
	if _, err := load.Run(ctx, load.Config{Addr: s.leaderAddr(), Command: command, Conns: 4, Pipeline: 2000, Keys: keys}); err != nil {
		return fmt.Errorf("create the keys: %w", err)
	}
	for _, p := range slices.Repeat(s.nodes, 2) {
		if _, err := p.sendCommand("RAFT", "SNAPSHOT"); err != nil {
			return fmt.Errorf("RAFT SNAPSHOT: %w", err)
		}
	}
	return s.nodes[0].verifyKeyCount(keys)
}

// countSnapshots returns how many snapshots each node has taken, the leader first.
func (s *server) countSnapshots() (counts []int64, err error) {
	for _, p := range s.nodes {
		info, err := p.fetchInfo()
		if err != nil {
			return nil, fmt.Errorf("INFO: %w", err)
		}
		counts = append(counts, infoCounter(info, "raft_snapshots_taken"))
	}
	return counts, nil
}
