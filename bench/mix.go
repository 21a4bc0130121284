package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

// mixed is one of several kinds of requests that a server gets at the same time.
type mixed struct {
	conns, pipeline int
	keys            int64
	command         string
}

// send sends a mix until ctx ends, with connections that are opened anew every
// few seconds, and returns the number of errors. It logs the first of them.
func send(ctx context.Context, addr string, mix []mixed) int64 {
	var all sync.WaitGroup
	var failed atomic.Int64
	for _, m := range mix {
		all.Go(func() {
			for ctx.Err() == nil {
				_, err := load.Run(ctx, load.Config{
					Addr: addr, Command: m.command, Conns: m.conns, Pipeline: m.pipeline, Keys: m.keys,
					Duration: 2*time.Second + rand.N(4*time.Second),
				})
				if err == nil || ctx.Err() != nil {
					continue
				}
				if failed.Add(1) <= 20 {
					log.Printf("ERROR: %s: %v", m.command, err)
				}
				_ = wait(ctx, 100*time.Millisecond)
			}
		})
	}
	all.Wait()
	return failed.Load()
}

// usual is what a server mostly does: single commands, pipelines, the checks of the packages, and a little
// of each other kind of limiter. The first two are what redis-benchmark sends for
// the published results.
var usual = []mixed{
	{conns, 1, manyKeys, throttle.command},
	{conns, 16, manyKeys, throttle.command},
	{25, 1, 100_000, "THROTTLE b:# 10 20 1"},
	{25, 16, 1_000_000, "THROTTLE b:# 100 100/m"},
	{4, 64, 100_000, "THROTTLE b:# 10 20 1"},
	{4, 16, 100_000, "THROTTLE r:# 1000 1000/m 1 ID req-% TTL 1s"},
	{10, 16, 100_000, "CHECK p1 u:# 1" + requestID},
	{5, 16, 1_000, "CHECK single u:# 1" + requestID},
	{5, 16, 100_000, "CHECK p1 u:# 1 monthly u:# 1" + requestID},
	{4, 16, 100_000, "LIMIT p1 u:#"},
	{2, 4, 100_000, "CL.THROTTLE c:# 14 30 60"},
	{2, 4, 100_000, "WINDOW s:# 100 10s 1 SLIDING"},
	{2, 4, 100_000, "WINDOW f:# 100 10s 1"},
}

// writePGO writes the CPU profile of a server under the usual load and HTTP checks, by which Go
// compiles a release.
func writePGO(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("bench profile", flag.ContinueOnError)
	duration := f.Duration("d", 20*time.Second, "duration of the load, in whole seconds")
	file := f.String("o", "cmd/stint/default.pgo", "`file` for the profile")
	if err := parse(f, args); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "stint-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	p, err := build(ctx, dir, "")
	if err != nil {
		return err
	}
	addrs, err := freeAddresses(2)
	if err != nil {
		return err
	}
	pprof, checks, rules := addrs[0], addrs[1], filepath.Join(dir, "rules.yaml")
	if err := os.WriteFile(rules, []byte(httpRules), 0o600); err != nil {
		return err
	}
	p.flags = []string{"--pprof-addr", pprof, "--http-addr", checks, "--rules", rules}
	s, err := start(ctx, dir, p.side("interval", 1))
	if err != nil {
		return err
	}
	defer s.kill()
	loaded, stop := context.WithCancel(ctx)
	defer stop()
	failed := make(chan int64, 1)
	go func() { failed <- send(loaded, s.nodes[0].addr, usual) }()
	checked := make(chan error, 1)
	go func() {
		_, err := callGateway(ctx, checks, *duration/4, true) // most of the profile stays with the Redis protocol
		checked <- err
	}()
	text, err := fetch(ctx, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", pprof, int(duration.Seconds())))
	stop()
	err = errors.Join(err, <-checked)
	if n := <-failed; n > 0 && err == nil {
		err = fmt.Errorf("%d errors under load: no profile is stored", n)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(*file, text, 0o644)
}
