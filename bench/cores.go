package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
)

const (
	loopsTable   = "loops"
	threadsTable = "threads"

	oneThreadColumn    = "one thread, requests/s"
	twoThreadsColumn   = "two threads"
	twoProcessesColumn = "two processes"
)

// loops compares two event loops with one, under loads that cost the server far more than the generator.
func (r *run) loops(p program) part {
	all := part{table: r.report.table(loopsTable), rounds: 5}
	for _, load := range []struct {
		pair
		depth int
	}{
		{checks[0], 32},
		{pair{name: "THROTTLE", stint: request{command: throttle.command, decisions: 1}}, 128},
	} {
		one := subject{name: load.name + ", one loop", side: p.side("interval", 1, "--event-loops", "1"), request: load.stint}
		two := subject{name: load.name + ", two loops", side: p.side("interval", 1, "--event-loops", "2"), request: load.stint}
		// Longer than a receipt lives, so that the time includes removing some.
		measured := r.requests(loopsTable, all.rounds, manyKeys, 10*r.duration, pipelines(load.depth), []subject{one, two})
		all.steps = append(all.steps, measured.steps...)
		row, base := rowName(two.name, load.depth), rowName(one.name, load.depth)
		all.ratios = append(all.ratios, ratio{at: cell{row, "requests/s, two ÷ one"}, of: cell{row, rateColumn}, to: cell{base, rateColumn}})
	}
	return all
}

// threads compares two threads with one, by BenchmarkThreads of package embedded, which needs no sockets. Two processes
// share nothing but the machine, so they show how much there is to gain.
func (r *run) threads() part {
	p := part{table: r.report.table(threadsTable), rounds: 7}
	for _, load := range []struct{ row, name string }{
		{"THROTTLE -P 1", "THROTTLE"}, {"THROTTLE -P 16", "pipeline"}, {"CHECK -P 32", "CHECK"}, {"one hot key -P 1", "hot"},
	} {
		if !r.wants(p.name, load.row) {
			continue
		}
		add := func(column string, processes, threads int) {
			p.steps = append(p.steps, step{name: load.row + ", " + column, measure: func(ctx context.Context) error {
				rate, err := r.measureThreads(ctx, p.table, load.name+"/"+strconv.Itoa(threads), processes)
				if err == nil {
					p.add(load.row, column, rate)
				}
				return err
			}})
		}
		add(oneThreadColumn, 1, 1)
		add(twoThreadsColumn, 1, 2)
		add(twoProcessesColumn, 2, 1)
		base := cell{load.row, oneThreadColumn}
		p.ratios = append(p.ratios,
			ratio{at: cell{load.row, "two threads ÷ one"}, of: cell{load.row, twoThreadsColumn}, to: base},
			ratio{at: cell{load.row, "two processes ÷ one"}, of: cell{load.row, twoProcessesColumn}, to: base})
	}
	return p
}

// withServerSlack precedes a command that is to have the raised timer slack of cmd/stint, which delays Go's scheduler. A
// server with several loops lowers it again for most threads, so it can only do better.
var withServerSlack = []string{"sh", "-c", `echo 1000000 >/proc/self/timerslack_ns && exec "$@"`, "sh"}

// measureThreads runs a case of BenchmarkThreads in several processes at once, and returns the sum of their requests a
// second.
func (r *run) measureThreads(ctx context.Context, t *table, name string, processes int) (sum float64, err error) {
	const pkg = "./server/embedded"
	binary := filepath.Join(r.dir, "threads.test")
	if _, err := os.Stat(binary); err != nil {
		if _, err := r.output(ctx, ".", []string{"go", "test", "-vet=off", "-c", "-o", binary, pkg}); err != nil {
			return 0, err
		}
	}
	flags := []string{"-test.run", "^$", "-test.bench", "Threads/" + name, "-test.benchtime", (3 * r.flushCycle()).String()}
	t.commands = appendNew(t.commands, commandLine(append([]string{"go", "test", pkg}, flags...)))
	command := slices.Concat(withServerSlack, []string{"env", "TMPDIR=" + r.dir, binary}, flags)
	rates, errs := make([]float64, processes), make([]error, processes)
	var running sync.WaitGroup
	for i := range processes {
		running.Go(func() { rates[i], errs[i] = r.readThreadsRate(ctx, command) })
	}
	running.Wait()
	for _, rate := range rates {
		sum += rate
	}
	return sum, errors.Join(errs...)
}

// readThreadsRate runs one case of BenchmarkThreads, and returns its requests a second.
func (r *run) readThreadsRate(ctx context.Context, command []string) (float64, error) {
	text, err := r.output(ctx, ".", command)
	if err != nil {
		return 0, err
	}
	result := new(report).table(threadsTable)
	if err := result.addBenchmarks(text, "Threads", map[string]string{rateColumn: rateColumn}); err != nil {
		return 0, err
	}
	if len(result.rows) != 1 {
		return 0, fmt.Errorf("want the result of one case, got:\n%s", text)
	}
	return result.series(result.rows[0], rateColumn).median(), nil
}
