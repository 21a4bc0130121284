package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

// floodRun measures how a flood of requests from one client affects other, low-rate ("quiet") clients.
type floodRun struct {
	*benchRun
	stint program
}

// floodTargets chooses the node to flood, and the node that the quiet clients use.
type floodTargets func(leader, follower, sidecar *process) (flooded, quiet *process)

// plan plans the "flood" table.
func (r floodRun) plan() tablePlan {
	p := tablePlan{table: r.report.getOrAddTable("flood"), rounds: 3}
	p.format = series.formatMedianAndMax
	add := func(name string, s deployment, load loadShape, choose floodTargets) {
		if row := load.rowName(name); r.isRowSelected(p.name, row) {
			p.steps = append(p.steps, step{name: row, measure: func(ctx context.Context) error {
				return r.withServers(ctx, s, func(on *server) error { return r.measure(ctx, p.table, row, on, load, choose) })
			}})
		}
	}
	single, cluster := r.stint.newDeployment("interval", 1, "--fail", "open"), r.stint.newDeployment("strict", 3, "--fail", "open").withDefaultDecisionTimeout()
	atLeader := func(leader, _, _ *process) (*process, *process) { return leader, leader }
	atFollower := func(_, follower, _ *process) (*process, *process) { return follower, follower }
	add("one node", single, loadShape{conns: 9000, depth: 256}, atLeader)
	add("leader", cluster, loadShape{conns: 4000, depth: 64}, atLeader)
	add("follower", cluster, loadShape{conns: 4000, depth: 64}, atFollower)
	add("sidecar", cluster, loadShape{conns: 4000, depth: 64}, func(_, _, sidecar *process) (*process, *process) { return sidecar, sidecar })
	add("leader, quiet through a sidecar", cluster, loadShape{conns: 4000, depth: 64}, func(leader, _, sidecar *process) (*process, *process) { return leader, sidecar })
	return p
}

// measure floods one node, while quiet clients send requests for a key whose limit is exhausted.
func (r floodRun) measure(ctx context.Context, t *table, row string, on *server, s loadShape, choose floodTargets) (err error) {
	addrs, err := freeAddresses(1)
	if err != nil {
		return err
	}
	leader := on.nodes[0]
	sidecar, err := startProcess(ctx, r.dir, addrs[0], []string{r.stint.binary, "--addr", addrs[0], "--upstream", leader.addr, "--fail", "open"})
	if err != nil {
		return err
	}
	defer sidecar.signalAndWait(syscall.SIGKILL)
	defer func() { err = attachLogs(err, sidecar) }()
	if _, err := throttleExhaustedKey(leader.sendCommand); err != nil {
		return err
	}
	flooded, quiet := choose(leader, on.nodes[len(on.nodes)-1], sidecar)
	during, over := context.WithCancel(ctx)
	var (
		watching sync.WaitGroup
		seen     quietResult
	)
	watching.Go(func() { seen = runQuietClient(during, quiet) })
	m, err := load.Run(ctx, load.Config{Addr: flooded.addr, Command: throttle.command, Conns: s.conns, Pipeline: s.depth, Keys: manyKeys, Duration: 5 * r.flushCycle()})
	over()
	watching.Wait()
	if errors.As(err, new(*load.ServerError)) {
		t.noteFailure(row, err) // keep the measurements taken before the error reply
		err = nil
	}
	if err := cmp.Or(err, seen.err); err != nil {
		return err
	}
	var undecided float64
	for _, p := range append(on.nodes, sidecar) {
		info, err := p.fetchInfo()
		if err != nil {
			return err
		}
		undecided += numericField(info, "failed_decisions_open")
	}
	slices.Sort(seen.latencies)
	t.add(row, "flood, 1,000 requests/s", m.Rate()/1000)
	t.add(row, "quiet p99, ms", 1000*seen.latencies[len(seen.latencies)*99/100].Seconds())
	t.add(row, "quiet, longest, ms", 1000*seen.latencies[len(seen.latencies)-1].Seconds())
	t.add(row, "quiet, not denied", float64(seen.notDenied))
	t.add(row, "decided by the failure mode", undecided)
	return nil
}

// throttleExhaustedKey sends THROTTLE for a key that allows one request a day. Every call after the first should be
// denied.
func throttleExhaustedKey(do func(string, ...any) (any, error)) (denied bool, err error) {
	reply, err := redis.Values(do("THROTTLE", "quiet", 1, "1/d"))
	if err != nil {
		return false, err
	}
	allowed, err := redis.Bool(reply[0], nil)
	return !allowed, err
}

type quietResult struct {
	latencies []time.Duration
	notDenied int // requests that were allowed or failed
	err       error
}

// runQuietClient sends 50 requests a second for the exhausted key until ctx ends. Each request takes an idle
// connection from a pool or opens a new one, so a slow reply does not delay later requests (no coordinated
// omission).
func runQuietClient(ctx context.Context, p *process) (r quietResult) {
	pool := redis.Pool{Dial: p.dial, MaxIdle: 64, MaxActive: 512, Wait: true}
	defer pool.Close()
	var (
		requests sync.WaitGroup
		mu       sync.Mutex
	)
	for more := true; more; more = sleep(ctx, 20*time.Millisecond) == nil {
		requests.Go(func() {
			begun, c := time.Now(), pool.Get()
			defer c.Close()
			denied, err := throttleExhaustedKey(c.Do)
			took := time.Since(begun)
			mu.Lock()
			defer mu.Unlock()
			r.latencies = append(r.latencies, took)
			if !denied {
				r.notDenied++
			}
			if !errors.As(err, new(redis.Error)) {
				r.err = cmp.Or(r.err, err)
			}
		})
	}
	requests.Wait()
	return r
}
