package main

import (
	"context"
	"encoding/csv"
	"fmt"
	"math"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

const conns = 50

// loadShape is the concurrency of a load.
type loadShape struct {
	conns int
	depth int // requests per pipeline
	rate  int // requests per second in an open loop; 0 means a closed loop
}

// openLoopShape returns an open-loop load of rate requests per second. It has enough connections for 50 ms of
// requests, which is several times the latency of any measured server.
func openLoopShape(rate int) loadShape { return loadShape{conns: rate / 20, depth: 1, rate: rate} }

// pipelinedShapes returns a closed-loop load for each pipeline depth, with the default number of connections.
func pipelinedShapes(depths ...int) (list []loadShape) {
	for _, depth := range depths {
		list = append(list, loadShape{conns: conns, depth: depth})
	}
	return list
}

func (s loadShape) rowName(subject string) string {
	if s.rate > 0 {
		return subject + " at " + formatNumber(float64(s.rate)) + "/s"
	}
	if s.conns != conns {
		subject += " -c " + strconv.Itoa(s.conns)
	}
	return rowName(subject, s.depth)
}

// job is one run of a load generator.
type job struct {
	request
	loadShape
	keys     int64
	duration time.Duration
	round    int   // seeds an open loop, so that all subjects of a round get the same schedule
	n        int64 // request count, for callgrind runs and for redis-benchmark, which cannot run for a duration
	tls      bool  // whether to use TLS and the password

	followers []string // addresses that share the built-in generator's connections with the leader
}

// jobResult is the throughput and latency that a load generator reports.
type jobResult struct {
	requests int64
	rate     float64 // per second
	p50, p99 float64 // ms
}

// runBuiltInGenerator sends the job with package load.
func (j job) runBuiltInGenerator(ctx context.Context, addr string) (jobResult, error) {
	c := load.Config{Addr: addr, Command: j.command, Trailer: j.trailer, Denial: j.denial, Conns: j.conns, Pipeline: j.depth, Keys: j.keys, Duration: j.duration,
		MoreAddrs: j.followers, Rate: float64(j.rate), Seed: uint64(j.rate<<16 + j.round)}
	if j.tls {
		c.TLS = clientTLS
		c.Password = password
	}
	m, err := load.Run(ctx, c)
	if err != nil {
		return jobResult{}, err
	}
	if err := j.verifyReplies(m); err != nil {
		return jobResult{}, err
	}
	return jobResult{m.Requests, m.Rate(), 1000 * m.Latency(50).Seconds(), 1000 * m.Latency(99).Seconds()}, nil
}

// verifyReplies checks that every request was denied if j.wantDenied is set, and that none was denied otherwise.
func (j job) verifyReplies(m *load.Result) error {
	var want int64
	if j.wantDenied {
		want = m.Requests
	}
	if m.Refused != want {
		return fmt.Errorf("%d of %d requests were denied, expected %d", m.Refused, m.Requests, want)
	}
	return nil
}

// redisBenchmarkArgs returns the command line of redis-benchmark. It omits --threads, which would coarsen the
// timing of a run from 1 ms to the ticks of a 250 ms timer.
func (j job) redisBenchmarkArgs(tool, addr string) []string {
	host, port, _ := strings.Cut(addr, ":")
	line := fmt.Sprintf("-h %s -p %s -c %d -P %d -r %d -n %d --csv %s", host, port, j.conns, j.depth, j.keys, j.n, strings.ReplaceAll(j.command, "#", "__rand_int__"))
	if j.tls {
		line = "--tls --insecure --tls-ciphersuites " + cipherSuite + " -a " + password + " " + line
	}
	return append([]string{tool}, strings.Fields(line)...)
}

// runRedisBenchmark sends the job with redis-benchmark.
func (j job) runRedisBenchmark(ctx context.Context, tool, addr string) (jobResult, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+10*j.duration) // redis-benchmark has no timeout of its own
	defer cancel()
	args := j.redisBenchmarkArgs(tool, addr)
	cmd := exec.CommandContext(ctx, tool, args[1:]...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	text, err := cmd.Output()
	if err != nil {
		return jobResult{}, fmt.Errorf("%s: %w: %.500s", commandLine(args), err, stderr.String())
	}
	o, err := parseCSV(string(text))
	o.requests = j.n
	return o, err
}

// calibrateRequestCount finds the number of requests that takes about the job's duration.
func (j job) calibrateRequestCount(ctx context.Context, tool, addr string) (int64, error) {
	const step = 1600 // a multiple of every depth: redis-benchmark sends only whole pipelines
	for j.n = step * int64(j.depth); ; j.n *= 4 {
		o, err := j.runRedisBenchmark(ctx, tool, addr)
		if err != nil {
			return 0, err
		}
		if n := int64(o.rate * j.duration.Seconds()); n <= 8*j.n {
			return (n/step + 1) * step, nil
		}
	}
}

// parseCSV reads the output of redis-benchmark --csv for one command.
func parseCSV(text string) (jobResult, error) {
	lines, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || len(lines) != 2 {
		return jobResult{}, fmt.Errorf("expected a header and one result from redis-benchmark 6.2 or later, got %.300q", text)
	}
	var v [3]float64
	for i, name := range []string{"rps", "p50_latency_ms", "p99_latency_ms"} {
		if at := slices.Index(lines[0], name); at >= 0 {
			v[i], err = strconv.ParseFloat(lines[1][at], 64)
		}
		if err != nil || !(v[i] > 0) || math.IsInf(v[i], 0) {
			return jobResult{}, fmt.Errorf("redis-benchmark reported no usable %s: %.300q", name, text)
		}
	}
	return jobResult{rate: v[0], p50: v[1], p99: v[2]}, nil
}

// verifyInfoCounters compares the server's INFO from before and after a job, to check that all n requests were
// executed as intended.
func (j job) verifyInfoCounters(before, after string, n int64) error {
	rise := func(name string) int64 { return infoCounter(after, name) - infoCounter(before, name) }
	if failed := rise("total_error_replies"); failed != 0 {
		return fmt.Errorf("the server sent %d error replies", failed)
	}
	if repeats := rise("receipts_repeats"); repeats != 0 {
		return fmt.Errorf("%d requests repeated an ID", repeats)
	}
	if j.counter != "" && rise(j.counter) != n {
		return fmt.Errorf("expected %d allowed requests, but %s rose by %d", n, j.counter, rise(j.counter))
	}
	decided := "decisions_allowed"
	if j.wantDenied {
		decided = "decisions_refused"
	}
	if j.decisions > 0 && rise(decided) != n*j.decisions {
		return fmt.Errorf("expected %d decisions, but %s rose by %d", n*j.decisions, decided, rise(decided))
	}
	return nil
}

// infoCounter returns an INFO counter, or the "calls" value of a cmdstat line. It returns 0 if the field is absent.
func infoCounter(info, name string) int64 {
	text, _, _ := strings.Cut(strings.TrimPrefix(textField(info, name), "calls="), ",")
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
