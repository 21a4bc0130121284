package main

import (
	"context"
	"time"
)

const pollsTable = "polls"

// withMetrics returns a copy of the single-node deployment s that serves /metrics.
func (s deployment) withMetrics() deployment {
	plain := s.args
	s.args = func(i int, addrs []string) []string { return append(plain(i, addrs), "--admin-addr", addrs[2]) }
	return s
}

func scrapeMetrics(ctx context.Context, p *process) error {
	_, err := httpGet(ctx, "http://"+p.flagValue("--admin-addr")+"/metrics")
	return err
}

// sendInfo sends INFO on a new connection, as ioredis does.
func sendInfo(_ context.Context, p *process) error {
	_, err := p.sendCommand("INFO")
	return err
}

// planPolls plans the table of the CPU time that INFO and a scrape take, with few keys and with 15 times as many.
func (r *benchRun) planPolls(p program) tablePlan {
	return r.planStepPerSubject(pollsTable, 3, measurePolls, subject{name: "stint", deployment: p.newDeployment("none", 1).withMetrics()})
}

func measurePolls(ctx context.Context, r *benchRun, t *table, s subject) error {
	many := r.expiringKeyCount()
	few := many / 15
	column := func(keys int64) string { return "CPU with " + formatNumber(float64(keys)) + " keys, µs" }
	defer t.addRatioColumn("ratio", column(many), column(few))
	for _, keys := range []int64{few, many} {
		err := r.withServers(ctx, s.deployment, func(on *server) error {
			if err := on.nodes[0].addExpiringKeys(ctx, expiringThrottle, keys); err != nil {
				return err
			}
			if err := sleep(ctx, r.settleTime); err != nil {
				return err
			}
			info, err := measurePollCPU(ctx, on, sendInfo, 2*r.flushCycle())
			if err != nil {
				return err
			}
			scrape, err := measurePollCPU(ctx, on, scrapeMetrics, 2*r.flushCycle())
			if err != nil {
				return err
			}
			t.add("INFO", column(keys), info)
			t.add("scrape", column(keys), scrape)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measurePollCPU polls without a pause for d, and returns the server's CPU time per poll in µs. That time includes
// any background work.
func measurePollCPU(ctx context.Context, on *server, poll serverAction, d time.Duration) (float64, error) {
	_, before, err := on.readInfoAndCPU()
	if err != nil {
		return 0, err
	}
	polls := 0.0
	for begin := time.Now(); time.Since(begin) < d; polls++ {
		if err := poll(ctx, on.nodes[0]); err != nil {
			return 0, err
		}
	}
	_, after, err := on.readInfoAndCPU()
	return (after - before) / polls, err
}
