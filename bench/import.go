package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"time"
)

// imports times stint import, into one node and through a follower.
func (r *run) imports(p program) part {
	return r.each("import", 3, func(ctx context.Context, r *run, t *table, s subject) error {
		return r.with(ctx, r.peer.side("", 1), func(source *server) error {
			return r.with(ctx, s.side, func(target *server) error {
				return measureImport(ctx, t, s.name, p, source.nodes[0], target.nodes[len(target.nodes)-1], int(r.fills[0]))
			})
		})
	}, subject{name: "one node", side: p.side("interval", 1)}, subject{name: "three nodes", side: p.side("strict", 3)})
}

// countScript counts a request on every ARGV[3]th key from ARGV[1] to ARGV[2]. A new key lives for an hour.
const countScript = `for i = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]) do
  local key = string.format('rl:user:%012d', i)
  if redis.call('INCR', key) == 1 then redis.call('EXPIRE', key, 3600) end
end`

// measureImport imports counters, and again after a tenth of them have changed at the source.
func measureImport(ctx context.Context, t *table, name string, p program, source, target *process, keys int) error {
	for i, step := range []struct {
		row   string
		every int
	}{{"first import", 1}, {"repeat, a tenth changed", 10}} {
		const atOnce = 100_000
		for first := 0; first < keys; first += atOnce {
			if _, err := source.ask("EVAL", countScript, 0, first, min(first+atOnce, keys)-1, step.every); err != nil {
				return err
			}
		}
		var stdout, stderr bytes.Buffer
		cmd := exec.CommandContext(ctx, p.binary, "import", "redis://"+source.addr, "--addr", target.addr, "--json")
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		begin := time.Now()
		peak, err := runForPeak(cmd)
		took := time.Since(begin)
		if err != nil {
			return fmt.Errorf("%s: %w\n%s", step.row, err, &stderr)
		}
		var report struct{ Copied, Refreshed, Unchanged int }
		if err := json.Unmarshal(stdout.Bytes(), &report); err != nil {
			return err
		}
		if (i == 0 && report.Copied != keys) || (i > 0 && (report.Refreshed < keys/step.every || report.Refreshed+report.Unchanged != keys)) {
			return fmt.Errorf("%s of %d keys has not done its work:\n%s", step.row, keys, &stdout)
		}
		t.add(name+", "+step.row, "seconds", took.Seconds())
		t.add(name+", "+step.row, "peak resident set, MiB", peak/(1<<20))
	}
	return nil
}

// runForPeak runs a command, and returns its largest resident set in bytes. That of getrusage includes the parent's.
func runForPeak(cmd *exec.Cmd) (peak float64, err error) {
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			return peak, err
		case <-time.After(20 * time.Millisecond):
			_, most, _ := (&process{cmd: cmd}).memory() // it may just have ended
			peak = max(peak, most)
		}
	}
}
