package main

import (
	"context"
	"fmt"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

const lightLoadTable = "light-load"

// planLightLoad plans the table that compares the CPU use of an idle and of a lightly loaded cluster with that of
// replicated Redis.
func (r *benchRun) planLightLoad(p program) tablePlan {
	stint := subject{name: stintThrottle, deployment: p.newDeployment("strict", 3), request: throttle.forBuiltInGenerator("")}
	peer := r.replicatedLimiterSubjects()[0]
	column := func(s subject) string { return s.name + ", % of a core" }
	return r.planStepPerSubject(lightLoadTable, 3, func(ctx context.Context, r *benchRun, t *table, s subject) error {
		defer t.addRatioColumn(r.ratioLabel, column(stint), column(peer))
		return r.withServers(ctx, s.deployment, func(on *server) error {
			if _, err := load.Run(ctx, load.Config{Addr: on.leaderAddr(), Command: s.command, Trailer: s.trailer, Conns: 8, Pipeline: 256, Keys: fewKeys}); err != nil {
				return fmt.Errorf("create the keys: %w", err)
			}
			// The rates descend, so that any work that remains from creating the keys is not counted as idle.
			for _, rate := range []int{1000, 100, 0} {
				row := "idle"
				if rate > 0 {
					row = formatNumber(float64(rate)) + " requests/s"
				}
				percent, err := on.measureCoreUse(ctx, job{request: s.request, loadShape: openLoopShape(rate), keys: fewKeys, duration: 2 * r.flushCycle(), round: t.round})
				if err != nil {
					return fmt.Errorf("%s: %w", row, err)
				}
				t.add(row, column(s), percent)
			}
			return nil
		})
	}, stint, peer)
}

// measureCoreUse runs an open loop, or only waits if the job's rate is 0. It returns the CPU time of all nodes as
// a percentage of the elapsed time.
func (s *server) measureCoreUse(ctx context.Context, j job) (percent float64, err error) {
	_, before, err := s.readInfoAndCPU()
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if j.rate == 0 {
		err = sleep(ctx, j.duration)
	} else {
		_, err = j.runBuiltInGenerator(ctx, s.leaderAddr())
	}
	if err != nil {
		return 0, err
	}
	elapsed := time.Since(start)
	_, after, err := s.readInfoAndCPU()
	return 100 * (after - before) / float64(elapsed.Microseconds()), err
}
