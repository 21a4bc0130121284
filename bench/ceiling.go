package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/pprof/profile"

	"github.com/stint-dev/stint/bench/internal/load"
)

const (
	ceilingTable = "ceiling"

	leaderColumn  = "leader CPU, µs"
	serialColumn  = "of that in series, µs"
	ceilingColumn = "ceiling, requests/s"
	coresColumn   = "cores at the ceiling"
)

// serialStages names the functions that a leader runs sequentially for each log entry. Only one entry is in flight,
// so more cores do not speed them up. The Raft library's goroutines are excluded, because their work is done only
// once per entry, or in parallel with the log write.
var serialStages = []string{
	module + "cluster.(*proposer).",                  // executes the requests, and later counts them and replies
	module + "cluster.(*deferredLog).",               // writes and syncs the entry
	module + "cluster/internal/state.(*State).Apply", // applies the entry
}

// planCeiling plans the table that measures the serial fraction of a leader's work, and derives a shard's maximum
// throughput on more cores (Amdahl's law).
func (r *benchRun) planCeiling(programs ...program) tablePlan {
	part := tablePlan{table: r.report.getOrAddTable(ceilingTable), rounds: 3}
	// Both shapes have the same number of requests in flight, so their log entries can be equally large.
	for _, shape := range []loadShape{{conns: 16 * conns, depth: 1}, {conns: conns, depth: 16}} {
		for _, q := range []requestPair{throttleCheck, clientLibraryCheck} {
			// Go samples 100 times a second. With less than 3 seconds, the shortest stage could get no sample.
			j := job{request: q.stint, loadShape: shape, keys: manyKeys, duration: max(3*time.Second, 15*r.duration)}
			for _, p := range programs {
				row := shape.rowName(q.rowName(p))
				if !r.isRowSelected(part.name, row) {
					continue
				}
				part.steps = append(part.steps, step{name: row, optional: p.optional, measure: func(ctx context.Context) error {
					return r.withServers(ctx, p.newDeployment("strict", 3).withPprof(), func(on *server) error { return r.measureCeiling(ctx, part.table, row, on, j) })
				}})
			}
		}
	}
	return part
}

func (r *benchRun) measureCeiling(ctx context.Context, t *table, row string, on *server, j job) error {
	if _, err := load.Run(ctx, load.Config{Addr: on.leaderAddr(), Command: j.command, Conns: 8, Pipeline: 256, Keys: j.keys}); err != nil {
		return fmt.Errorf("create the keys: %w", err)
	}
	var samples *profile.Profile
	var errProfile error
	var profiling sync.WaitGroup
	profiling.Go(func() { samples, errProfile = on.nodes[0].profileCPU(ctx, j.duration) })
	leader := &server{deployment: on.deployment, nodes: on.nodes[:1]}
	_, cpu, err := r.runJob(ctx, leader, j)
	profiling.Wait()
	if err := errors.Join(err, errProfile); err != nil {
		return err
	}
	// Take only the serial fraction from the profile. The profile's total is less precise than INFO's CPU time, and
	// covers a slightly different period.
	share, err := findSerialShare(samples)
	if err != nil {
		return err
	}
	t.add(row, leaderColumn, cpu)
	t.add(row, serialColumn, cpu*share)
	t.add(row, ceilingColumn, 1e6/(cpu*share))
	t.add(row, coresColumn, 1/share)
	return nil
}

// findSerialShare returns the fraction of a leader's CPU time that is in serialStages.
func findSerialShare(p *profile.Profile) (float64, error) {
	if err := requireSamples(p, serialStages...); err != nil {
		return 0, err
	}
	return float64(countSamples(p, serialStages...)) / float64(countAllSamples(p)), nil
}
