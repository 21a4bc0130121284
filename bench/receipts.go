package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// receipts measures what request IDs cost. Without flags it rewrites their tables in docs/benchmarks.md.
func receipts(ctx context.Context, args []string) (err error) {
	var r run
	var here program
	f := flag.NewFlagSet("bench receipts", flag.ContinueOnError)
	f.IntVar(&r.rounds, "rounds", 5, "number of rounds")
	f.DurationVar(&r.duration, "d", 3*time.Second, "duration of a load")
	f.StringVar(&here.binary, "program", "", "measure this stint `program` instead of building the working tree")
	f.StringVar(&r.ref, "ref", "dd20187d", "the `commit` to compare requests without an ID with; empty: none")
	only := f.String("only", "", "measure only the rows that match a `regexp`")
	if err := parse(f, args); err != nil {
		return err
	}
	if r.rounds < 1 || r.duration <= 0 {
		return fmt.Errorf("-rounds %d and -d %v: want at least 1 round, and a duration above 0", r.rounds, r.duration)
	}
	err = r.setUp(ctx, *only, &here)
	defer os.RemoveAll(r.dir)
	var before program
	if err == nil && r.ref != "" {
		before, err = build(ctx, r.dir, r.ref)
	}
	if err != nil {
		return err
	}
	const plain = "LIMIT p1 u:# 1"
	var subjects []subject
	for _, on := range []struct {
		name, durability string
		nodes            int
	}{{"one node", "interval", 1}, {"three nodes", "strict", 3}} {
		without := subject{name: on.name + ", no ID", side: here.side(on.durability, on.nodes), request: request{command: plain}}
		if r.ref != "" {
			without.versus = on.name + ", " + r.ref
			subjects = append(subjects, subject{name: without.versus, side: before.side(on.durability, on.nodes), request: without.request})
		}
		subjects = append(subjects, without,
			subject{name: on.name + ", ID", side: without.side, request: request{command: plain + " ID req-% TTL 1s"}, versus: without.name})
	}
	servers, engine := r.each("servers", r.rounds, measureIDs, subjects...), r.each("engine", r.rounds, measureReceipts, subject{name: "engine"})
	for _, s := range subjects {
		if s.versus != "" {
			servers.ratios = append(servers.ratios, ratio{at: cell{s.name, "CPU ÷ row above"}, of: cell{s.name, cpuColumn}, to: cell{s.versus, cpuColumn}})
		}
	}
	if err := r.complete(ctx, []part{servers, engine}); err != nil || len(args) > 0 {
		return err
	}
	r.describe()
	path := filepath.Join(published, pageName)
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err := replacePart(string(old), "receipts", servers.text()+"\n"+engine.text()+"\n"+r.report.setup)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

// measureIDs creates the keys, notes their memory, and measures a load on them.
func measureIDs(ctx context.Context, r *run, t *table, s subject) error {
	return r.with(ctx, s.side, func(on *server) error {
		j := job{request: s.request, shape: pipelines(16)[0], keys: manyKeys}
		if _, err := j.runBuiltIn(ctx, on.nodes[0].addr); err != nil {
			return fmt.Errorf("create the keys: %w", err)
		}
		created, err := on.nodes[0].info()
		if j.duration = r.duration; err == nil {
			err = r.measureJob(ctx, t, s.name, on, j)
		}
		if err != nil {
			return err
		}
		t.add(s.name, "bytes a key", numberOf(created, "used_memory")/manyKeys)
		after, err := on.nodes[0].info()
		if numberOf(after, "receipts_repeats") > 0 {
			return errors.New("an ID was sent twice")
		}
		return err
	})
}

// measureReceipts runs the engine's benchmark of receipts.
func measureReceipts(ctx context.Context, r *run, t *table, _ subject) error {
	text, err := exec.CommandContext(ctx, "go", "test", "-vet=off", "-run", "^$", "-bench", "Receipts", "-cpu", "1", "-benchtime", (r.duration / 3).String(), "./engine").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, text)
	}
	columns := map[string]string{"ns/op": "ns a request", "log-bytes/op": "log bytes a request", "bytes/receipt": "bytes a receipt"}
	for line := range strings.Lines(string(text)) {
		rest, ok := strings.CutPrefix(line, "BenchmarkReceipts/") // 100  1000000  915 ns/op …
		for fields, i := strings.Fields(rest), 3; ok && i < len(fields); i += 2 {
			value, _ := strconv.ParseFloat(fields[i-1], 64)
			t.add(fields[0]+" live receipts", columns[fields[i]], value)
		}
	}
	return nil
}
