package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

// The columns of the tables that planRequestTable plans.
const (
	rateColumn = "requests/s"
	p50Column  = "p50, ms"
	p99Column  = "p99, ms"
	cpuColumn  = "server CPU, µs"
)

// shownAddrs are placeholder addresses for printed command lines. The real ports change in every round.
var shownAddrs = func() (list []string) {
	for i := range 12 {
		list = append(list, "127.0.0.1:"+strconv.Itoa(7001+i))
	}
	return list
}()

func rowName(subject string, depth int) string { return fmt.Sprintf("%s -P %d", subject, depth) }

// planRequestTable plans a table that measures each subject under each load shape.
func (r *benchRun) planRequestTable(name string, rounds int, keys int64, duration time.Duration, shapes []loadShape, subjects []subject) tablePlan {
	t := r.report.getOrAddTable(name)
	p := tablePlan{table: t, rounds: rounds}
	jobs := make([][]job, len(subjects))
	for _, shape := range shapes {
		for i, s := range subjects {
			row := shape.rowName(s.name)
			if !r.isRowSelected(name, row) {
				continue
			}
			t.rows = append(t.rows, row)
			jobs[i] = append(jobs[i], job{request: s.request, loadShape: shape, keys: keys, duration: duration})
			if s.versus != "" {
				t.ratios = append(t.ratios, ratio{at: cell{row, "CPU, " + r.ratioLabel}, of: cell{shape.rowName(s.versus), cpuColumn}, to: cell{row, cpuColumn}})
			}
		}
	}
	for i, s := range subjects {
		if len(jobs[i]) > 0 {
			p.steps = append(p.steps, step{s.name, s.optional, func(ctx context.Context) error {
				return r.withServers(ctx, s.deployment, func(on *server) error { return r.measureSubject(ctx, t, s, on, jobs[i]) })
			}})
		}
	}
	return p
}

// prepareSubject creates the keys on a subject's fresh servers. The first round also records their command lines.
func prepareSubject(ctx context.Context, t *table, s subject, on *server, keys int64) error {
	if _, err := load.Run(ctx, on.nodes[0].targetLoad(load.Config{Command: s.command, Trailer: s.trailer, Conns: 8, Pipeline: 256, Keys: keys})); err != nil {
		return fmt.Errorf("create the keys: %w", err)
	}
	if t.round == 0 {
		t.commands = append(t.commands, "# "+s.name)
		if s.cloud {
			t.commands = append(t.commands, commandLine(s.proxyCommand(shownAddrs)))
		}
		for i := range s.nodes {
			t.commands = append(t.commands, commandLine(s.args(i, shownAddrs)))
		}
		if s.counter == "" {
			t.commands = append(t.commands, "#   built-in generator: "+s.command)
		}
	}
	return nil
}

// measureSubject runs one round of a subject's jobs. The first round also calibrates the request count of each
// redis-benchmark job.
func (r *benchRun) measureSubject(ctx context.Context, t *table, s subject, on *server, jobs []job) error {
	if err := prepareSubject(ctx, t, s, on, jobs[0].keys); err != nil {
		return err
	}
	addr := on.nodes[0].addr
	for i := range jobs {
		j := &jobs[i]
		j.tls = on.nodes[0].usesTLS()
		if j.counter != "" && j.n == 0 {
			var err error
			j.n, err = j.calibrateRequestCount(ctx, r.peer.benchmark, addr)
			if err != nil {
				return err
			}
			t.commands = append(t.commands, commandLine(j.redisBenchmarkArgs(r.peer.benchmark, shownAddrs[0])))
		}
		if err := r.measureJob(ctx, t, j.rowName(s.name), on, *j); err != nil {
			return fmt.Errorf("-c %d -P %d: %w", j.conns, j.depth, err)
		}
	}
	return nil
}

func (r *benchRun) measureJob(ctx context.Context, t *table, row string, on *server, j job) error {
	j.round = t.round
	o, cpu, err := r.runJob(ctx, on, j)
	if err != nil {
		return err
	}
	t.add(row, rateColumn, o.rate)
	t.add(row, p50Column, o.p50)
	t.add(row, p99Column, o.p99)
	t.add(row, cpuColumn, cpu)
	return nil
}

// runJob runs a job and verifies that the server executed it. cpu is the CPU time per request in µs, summed over
// all nodes.
func (r *benchRun) runJob(ctx context.Context, on *server, j job) (o jobResult, cpu float64, err error) {
	before, cpuBefore, err := on.readInfoAndCPU()
	if err != nil {
		return o, 0, err
	}
	if j.counter == "" {
		o, err = j.runBuiltInGenerator(ctx, on.leaderAddr())
	} else {
		o, err = j.runRedisBenchmark(ctx, r.peer.benchmark, on.leaderAddr())
	}
	if err != nil {
		return o, 0, err
	}
	after, cpuAfter, err := on.readInfoAndCPU()
	if err != nil {
		return o, 0, err
	}
	executed := o.requests
	if j.rate > 0 {
		executed += int64(j.conns * j.depth) // an open loop first warms up each connection
	}
	if err := j.verifyInfoCounters(before, after, executed); err != nil {
		return o, 0, err
	}
	if cpuAfter <= cpuBefore {
		return o, 0, errors.New("the server's INFO reports no CPU time")
	}
	return o, (cpuAfter - cpuBefore) / float64(o.requests), nil
}

// commandLine formats args as a shell command, without the directory of the program.
func commandLine(args []string) string {
	args = slices.Clone(args)
	for i, arg := range args {
		if arg == "" {
			args[i] = "''"
		} else if i == 0 || (args[0] == slowSyncs[0] && i == len(slowSyncs)) || (args[0] == callgrindCommand[0] && i == len(callgrindCommand)) {
			args[i] = filepath.Base(arg)
		}
	}
	return strings.Join(args, " ")
}

// measureEngine runs the benchmarks of package engine, which need no server.
func measureEngine(ctx context.Context, r *benchRun, t *table, p program) error {
	cmd := exec.CommandContext(ctx, "go", "test", "-trimpath", "-vet=off", "-run", "^$", "-bench", ".", "-cpu", "1", "-benchtime", (r.duration / 2).String(), "./engine")
	cmd.Dir = p.source
	text, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, text)
	}
	for line := range strings.Lines(string(text)) {
		// A result line looks like "BenchmarkLimit/allowed 1000000 91.5 ns/op …".
		fields := strings.Fields(line)
		if len(fields) > 3 && fields[3] == "ns/op" {
			ns, _ := strconv.ParseFloat(fields[2], 64)
			t.add(strings.TrimPrefix(fields[0], "Benchmark")+", ns", p.name, ns)
		}
	}
	return nil
}
