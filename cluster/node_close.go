package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// closeGrace is how long Close waits for a working disk after its context has ended.
const closeGrace = time.Second

// Close stops the node. It accepts no new batches, hands the leadership over, and waits until ctx ends for
// batches that were run. Then it stops Raft and closes the log, for which it waits one more second at most, and
// not at all if the disk is known to hang. If the error wraps that of ctx, the rest goes on in the background,
// and another Close waits for it.
func (g *Group) Close(ctx context.Context) error {
	g.beginShutdown(ctx)
	select {
	case <-g.stopped:
		return g.stopErr
	case <-ctx.Done():
	}
	if !g.isReady() || !g.disk.isHung() {
		select {
		case <-g.stopped:
			return g.stopErr
		case <-time.After(closeGrace):
		}
	}
	return fmt.Errorf("the node has stopped deciding, but still waits for its disk in %s: %w", g.cfg.Dir, ctx.Err())
}

// beginShutdown starts the goroutine that shuts the node down, unless it was started before.
func (g *Group) beginShutdown(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing {
		return
	}
	g.closing = true
	go func() {
		defer close(g.stopped)
		g.stopErr = g.shutDown(ctx)
	}()
}

func (g *Group) shutDown(ctx context.Context) error {
	// A hung disk can block any step below, and must not keep the port open.
	defer context.AfterFunc(ctx, func() { _ = g.cfg.transport.Close() })()
	g.HandOver(ctx)
	if g.drainCalls != nil {
		calls, cancel := context.WithTimeout(ctx, g.cfg.ElectionTimeout/4)
		g.drainCalls(calls)
		cancel()
	}
	g.cancel()
	g.joining.Wait()
	var err error
	if g.isReady() {
		// An import ends first, because an entry follows it. No other begins after cancel.
		g.restoring <- struct{}{}
		<-g.restoring
		g.drainInFlightEntries(ctx)
		err = g.raft.Shutdown().Error()
	} else {
		err = g.cfg.transport.Close()
	}
	close(g.halted)
	g.leads.Wait()
	g.wg.Wait()
	g.readers.Wait()
	g.shards.Wait()
	for _, pb := range g.takeWaiting(nil) {
		g.completeBatch(pb, stateQueued, store.NotApplied, reasonStopping)
	}
	return errors.Join(err, g.cfg.Log.Close())
}

// drainInFlightEntries lets the entries in flight end before Raft stops, which would forget their futures and so strand the
// goroutines of await. They get a moment even after ctx has ended, and as long as a write of theirs hangs.
func (g *Group) drainInFlightEntries(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		g.leads.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	for hangs := true; hangs; {
		hangs = g.disk.isHung()
		select {
		case <-done:
			return
		case <-time.After(closeGrace / 4):
		}
	}
}
