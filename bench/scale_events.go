package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

// serverAction makes a server do something, and returns when that is done.
type serverAction func(context.Context, *process) error

// scaleEvent is what happens to a server while a row of the scale table is measured.
type scaleEvent struct {
	name    string
	prepare serverAction // runs before the measurement; may be nil
	run     serverAction
}

// scaleEvents returns the events of one server. The compaction comes first, so that none is due during the others.
func (o options) scaleEvents(prepareCompaction, compact, scrape, backUp serverAction) []scaleEvent {
	return []scaleEvent{
		{name: "compaction", prepare: prepareCompaction, run: compact},
		{name: "steady", run: func(ctx context.Context, _ *process) error { return sleep(ctx, scaleCycles*o.flushCycle()) }},
		{name: "scrape each second", run: func(ctx context.Context, p *process) error {
			for range scaleCycles {
				next := time.Now().Add(o.flushCycle())
				if err := errors.Join(scrape(ctx, p), sleep(ctx, time.Until(next))); err != nil {
					return err
				}
			}
			return nil
		}},
		{name: "50 INFOs at once", run: sendConcurrentInfos},
		{name: "backup", run: backUp},
	}
}

func sendConcurrentInfos(ctx context.Context, p *process) error {
	failures := make([]error, 50)
	var clients sync.WaitGroup
	for i := range failures {
		clients.Go(func() { failures[i] = sendInfo(ctx, p) })
	}
	clients.Wait()
	return errors.Join(failures...)
}

func (p *process) fetchPersistenceInfo() (string, error) {
	return redis.String(p.sendCommand("INFO", "persistence"))
}

// awaitPersistenceIdle waits until a field of INFO persistence is 0, and returns that INFO.
func (p *process) awaitPersistenceIdle(ctx context.Context, busyField string) (info string, err error) {
	err = retry(ctx, func() error {
		info, err = p.fetchPersistenceInfo()
		if err == nil && textField(info, busyField) != "0" {
			return fmt.Errorf("%s is %q, expected 0", busyField, textField(info, busyField))
		}
		return err
	})
	return info, err
}

// provokeCompaction returns as soon as stint has begun a new compaction. No command starts one, so
// provokeCompaction overwrites and saves 4 MB of values until the state file has enough garbage.
func provokeCompaction(ctx context.Context, p *process) error {
	if _, err := p.awaitPersistenceIdle(ctx, "compacting"); err != nil {
		return err
	}
	garbage := load.Config{Command: "SET garbage:# %" + strings.Repeat("x", 1000), Conns: 1, Pipeline: 100, Keys: 4000}
	for range 500 {
		if _, err := load.Run(ctx, p.targetLoad(garbage)); err != nil {
			return err
		}
		if _, err := p.sendCommand("SAVE"); err != nil {
			return err
		}
		if info, err := p.fetchPersistenceInfo(); err != nil || textField(info, "compacting") == "1" {
			return err
		}
	}
	return errors.New("2 GB of writes started no compaction")
}

// awaitCompaction fails unless stint completes a compaction during the call.
func awaitCompaction(ctx context.Context, p *process) error {
	before, err := p.fetchPersistenceInfo()
	if err != nil {
		return err
	}
	after, err := p.awaitPersistenceIdle(ctx, "compacting")
	if err == nil && infoCounter(after, "compactions") == infoCounter(before, "compactions") {
		return errors.New("no compaction ended during the measurement")
	}
	return err
}

// backUpStint runs stint backup, which also verifies the copy.
func backUpStint(ctx context.Context, p *process) error {
	return runInDir(ctx, p.dir, []string{p.args[0], "backup", "copy.backup", "--from", p.addr})
}

// newForkAction returns an action that starts a child process of Redis, and waits until INFO reports its success.
func newForkAction(command, busyField, statusField string) serverAction {
	return func(ctx context.Context, p *process) error {
		if _, err := p.sendCommand(command); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
		info, err := p.awaitPersistenceIdle(ctx, busyField)
		if err == nil && textField(info, statusField) != "ok" {
			return fmt.Errorf("%s is %q after %s", statusField, textField(info, statusField), command)
		}
		return err
	}
}
