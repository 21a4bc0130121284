package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// imports times stint import. Without flags it rewrites its table in docs/benchmarks.md.
func imports(ctx context.Context, args []string) (err error) {
	var r run
	var here program
	f := flag.NewFlagSet("bench import", flag.ContinueOnError)
	f.IntVar(&r.rounds, "rounds", 3, "number of rounds")
	keys := f.Int("keys", 1_000_000, "number of keys")
	f.StringVar(&r.server, "peer", "redis-server", "the redis-server or valkey-server `program` to import from")
	f.StringVar(&here.binary, "program", "", "measure this stint `program` instead of building the working tree")
	only := f.String("only", "", "measure only the targets that match a `regexp`: one node, three nodes")
	if err := parse(f, args); err != nil {
		return err
	}
	if r.rounds < 1 || *keys < 1 {
		return fmt.Errorf("-rounds %d and -keys %d: want at least 1", r.rounds, *keys)
	}
	if r.peer, err = findPeer(r.server); err != nil {
		return err
	}
	err = r.setUp(ctx, *only, &here)
	defer os.RemoveAll(r.dir)
	if err == nil {
		err = r.peer.identify(ctx, &r)
	}
	if err != nil {
		return err
	}
	measure := func(ctx context.Context, r *run, t *table, s subject) error {
		return r.with(ctx, r.peer.side("", 1), func(source *server) error {
			return r.with(ctx, s.side, func(target *server) error {
				return measureImport(ctx, t, s.name, here, source.nodes[0], target.nodes[len(target.nodes)-1], *keys)
			})
		})
	}
	all := r.each("import", r.rounds, measure, subject{name: "one node", side: here.side("interval", 1)}, subject{name: "three nodes", side: here.side("strict", 3)})
	if err := r.complete(ctx, []part{all}); err != nil || len(args) > 0 {
		return err
	}
	r.describe()
	path := filepath.Join(published, pageName)
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err := replacePart(string(old), "import", all.text()+"\nMeasured separately: "+r.report.origin+".\n")
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

// countScript counts a request on every ARGV[3]th key from ARGV[1] to ARGV[2]. A new key lives for an hour.
const countScript = `for i = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]) do
  local key = string.format('rl:user:%012d', i)
  if redis.call('INCR', key) == 1 then redis.call('EXPIRE', key, 3600) end
end`

// measureImport imports counters, and again after a tenth of them, and after all, have changed at the source.
func measureImport(ctx context.Context, t *table, name string, p program, source, target *process, keys int) error {
	for i, step := range []struct {
		row   string
		every int
	}{{"first import", 1}, {"repeat, a tenth changed", 10}, {"repeat, all changed", 1}} {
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
		if i == 0 && report.Copied != keys || i > 0 && (report.Refreshed < keys/step.every || report.Refreshed+report.Unchanged != keys) {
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
