package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

const (
	historyTable = "history"
	historyRate  = 5000 // requests a second
	yearOfDays   = 366  // including today

	firstDayColumn  = "bytes a request, first day"
	yearOldColumn   = "year-old"
	stateColumn     = "state, MiB"
	directoryColumn = "directory, MiB"
)

// historyRun compares the disk cost of a year of usage history with the cost of a single day. The bytes written per
// request exclude the memory-mapped journal, whose records do not depend on the length of a history.
type historyRun struct {
	*benchRun
	program
	// maxDuration limits how long the load on the year-old state is extended to wait for every node to compact or
	// snapshot.
	maxDuration time.Duration
}

func (r *benchRun) planHistory(p program) tablePlan {
	h := historyRun{benchRun: r, program: p}
	if r.duration >= standardDuration {
		h.maxDuration = 10 * time.Minute
	}
	return r.planStepPerSubject(historyTable, 1, h.measure,
		subject{name: "one node", deployment: p.newDeployment("interval", 1)},
		subject{name: "three nodes", deployment: p.newDeployment("strict", 3)})
}

func (h historyRun) customerCount() int64 { return h.keyCounts[0] / 200 } // 5,000 in a standard run

// diskUse holds the disk statistics of one load.
type diskUse struct {
	perRequest float64 // bytes written per request, summed over all nodes
	rate       float64 // requests a second
	state      float64 // size in bytes of the restored backup
	directory  float64 // bytes of the largest data directory, at its peak
	rewrites   float64 // number of compactions and snapshots; the minimum over the nodes
}

func (h historyRun) measure(ctx context.Context, _ *benchRun, t *table, s subject) error {
	young, err := h.restoreAndMeasure(ctx, s.deployment, 1, 0)
	if err != nil {
		return fmt.Errorf("measure with one day of usage history: %w", err)
	}
	old, err := h.restoreAndMeasure(ctx, s.deployment, yearOfDays, h.maxDuration)
	if err != nil {
		return fmt.Errorf("measure with a year of usage history: %w", err)
	}
	t.add(s.name, rateColumn, old.rate)
	t.add(s.name, firstDayColumn, young.perRequest)
	t.add(s.name, yearOldColumn, old.perRequest)
	t.add(s.name, "rewrites", old.rewrites)
	t.add(s.name, stateColumn, old.state/(1<<20))
	t.add(s.name, directoryColumn, old.directory/(1<<20))
	t.addRatioColumn("year-old ÷ first day", yearOldColumn, firstDayColumn)
	t.addRatioColumn("directory ÷ state", directoryColumn, stateColumn)
	return nil
}

// makeBackup returns the path and size of a backup with the given days of usage history. The backup is created once
// and shared by all subjects.
func (h historyRun) makeBackup(ctx context.Context, days int) (path string, size int64, err error) {
	path = filepath.Join(h.dir, fmt.Sprintf("histories-%d.backup", days))
	if _, err := os.Stat(path); err != nil {
		args := []string{"go", "run", "./cmd/stint/e2e/histories", "-customers", fmt.Sprint(h.customerCount()), "-days", strconv.Itoa(days), path}
		if err := runInDir(ctx, ".", args); err != nil {
			return "", 0, err
		}
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", 0, err
	}
	return path, info.Size(), nil
}

// restoreAndMeasure restores a backup with the given days of usage history, and measures disk use under a steady
// load.
func (h historyRun) restoreAndMeasure(ctx context.Context, s deployment, days int, maxDuration time.Duration) (use diskUse, err error) {
	backup, size, err := h.makeBackup(ctx, days)
	if err != nil {
		return use, err
	}
	s.restore = []string{h.binary, "restore", backup, "--dir", "data"}
	err = h.withServers(ctx, s, func(on *server) error {
		periods, err := redis.Values(on.nodes[0].sendCommand("USAGE", "daily", fmt.Sprintf("u:%012d", h.customerCount()-1)))
		if err != nil || len(periods) < days {
			return errors.Join(fmt.Errorf("the last restored customer has %d periods of usage history, expected %d", len(periods), days), err)
		}
		if err := sleep(ctx, h.settleTime); err != nil { // give the followers time to store the state
			return err
		}
		stop := on.trackPeakDirectorySize()
		use, err = h.measureSteadyLoad(ctx, on, maxDuration)
		use.state, use.directory = float64(size), float64(stop())
		return err
	})
	return use, err
}

func (h historyRun) measureSteadyLoad(ctx context.Context, on *server, maxDuration time.Duration) (use diskUse, err error) {
	writtenBefore, rewritesBefore, err := on.readDiskCounters()
	if err != nil {
		return use, err
	}
	c := load.Config{Addr: on.leaderAddr(), Command: "LIMIT daily u:# 1", Conns: conns, Pipeline: 1, Keys: h.customerCount(), Rate: historyRate, Duration: 5 * h.flushCycle()}
	var requests int64
	var elapsed time.Duration
	for ; elapsed < 6*c.Duration || (use.rewrites == 0 && elapsed < maxDuration); c.Seed++ {
		result, err := load.Run(ctx, c)
		if err != nil {
			return use, err
		}
		if result.Refused > 0 {
			return use, fmt.Errorf("%d requests were denied, so their usage was not recorded", result.Refused)
		}
		requests += result.Requests + conns // result.Requests omits each connection's warm-up request
		elapsed += result.Elapsed
		written, rewrites, err := on.readDiskCounters()
		if err != nil {
			return use, err
		}
		for i := range rewrites {
			rewrites[i] -= rewritesBefore[i]
		}
		use = diskUse{perRequest: (written - writtenBefore) / float64(requests), rate: float64(requests) / elapsed.Seconds(), rewrites: slices.Min(rewrites)}
	}
	switch {
	case use.perRequest <= 0:
		return use, errors.New("cannot measure disk writes: wchar in /proc/PID/io grew no more than the servers' client output")
	case use.rewrites == 0 && maxDuration > 0:
		return use, fmt.Errorf("a node did not compact or snapshot its state within %v", maxDuration)
	}
	return use, nil
}

// readDiskCounters returns the total bytes that the nodes have written to files and to each other, and each node's
// number of compactions and snapshots. It reads wchar, because write_bytes counts a whole page cache folio for each
// small append.
func (s *server) readDiskCounters() (written float64, rewrites []float64, err error) {
	for _, p := range s.nodes {
		counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.cmd.Process.Pid))
		if err != nil {
			return 0, nil, fmt.Errorf("read the server's I/O counters: %w", err)
		}
		info, err := p.fetchInfo()
		if err != nil {
			return 0, nil, fmt.Errorf("INFO: %w", err)
		}
		written += numericField(string(counters), "wchar") - numericField(info, "total_net_output_bytes")
		rewrites = append(rewrites, numericField(info, "compactions")+numericField(info, "raft_snapshots_taken"))
	}
	return written, rewrites, nil
}

// trackPeakDirectorySize samples the size of each node's data directory until stop is called. stop returns the
// largest size seen, in bytes.
func (s *server) trackPeakDirectorySize() (stop func() int64) {
	stopped, result := make(chan struct{}), make(chan int64)
	go func() {
		var peak int64
		for {
			for _, p := range s.nodes {
				peak = max(peak, directoryBytes(filepath.Join(p.dir, "data")))
			}
			select {
			case <-stopped:
				result <- peak
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	}()
	return func() int64 {
		close(stopped)
		return <-result
	}
}

// directoryBytes returns the total size of the files under dir. It skips files that are deleted during the walk.
func directoryBytes(dir string) (sum int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			sum += info.Size()
		}
		return nil
	})
	return sum
}
