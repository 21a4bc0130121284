package main

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/stint-dev/stint/bench/internal/load"
)

// neighbours measures the latency of one large node on a host whose cores are contended.
func (r *run) neighbours(p program) part {
	redis := subject{name: r.peer.name + " everysec, INCR", side: r.peer.side("everysec", 1), request: incr}
	if r.peer.increx {
		redis.name, redis.request = r.peer.name+" everysec, INCREX", increx
	}
	part := r.each("neighbours", 7, measureNeighbours,
		subject{name: stintDefault, side: p.side("interval", 1), request: throttle},
		redis,
		subject{name: floorName, side: floor, request: throttle})
	part.ratios = []ratio{{at: cell{redis.name, "p99, " + r.ratio}, of: cell{stintDefault, p99Column}, to: cell{redis.name, p99Column}}}
	return part
}

func measureNeighbours(ctx context.Context, r *run, t *table, s subject) error {
	keys := r.fills[len(r.fills)-1] / 2
	on, err := r.keep(ctx, s, func(on *server) error {
		if _, err := load.Run(ctx, load.Config{Addr: on.addr(), Command: s.command, Conns: 4, Pipeline: 2000, Keys: keys}); err != nil {
			return fmt.Errorf("create the keys: %w", err)
		}
		return wait(ctx, r.settle)
	})
	if err != nil {
		return err
	}
	var o outcome
	if err := whileBusy(ctx, 2, func() (err error) {
		o, err = job{request: s.request, shape: atRate(10_000), keys: keys, round: t.round, duration: 2 * r.flushCycle()}.runBuiltIn(ctx, on.addr())
		return err
	}); err != nil {
		return err
	}
	t.add(s.name, rateColumn, o.rate)
	t.add(s.name, p50Column, o.p50)
	t.add(s.name, p99Column, o.p99)
	if s.name == floorName {
		return nil
	}
	return wait(ctx, r.flushCycle()) // so that its last flush does not disturb the next server
}

// whileBusy runs f beside n processes that each want a whole core.
func whileBusy(ctx context.Context, n int, f func() error) error {
	args := helperCommand("spin")
	for range n {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		if err := cmd.Start(); err != nil {
			return err
		}
		defer func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}()
	}
	return f()
}
