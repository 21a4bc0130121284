package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// closeGrace is the extra time that Close waits for the shutdown after its context is done, unless the disk is
// hung.
const closeGrace = time.Second

// Close stops the node. It rejects new batches, transfers leadership, and waits for in-flight batches until ctx is
// done. It then stops Raft and closes the log, waiting at most one more second, or not at all if the disk is hung.
// If the returned error wraps ctx.Err(), the shutdown continues in the background, and calling Close again waits
// for it.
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
	return fmt.Errorf("the node has stopped serving, but shutdown is blocked on disk I/O in %s: %w", g.cfg.Dir, ctx.Err())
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
	// Close the Raft port when ctx ends, even if a hung disk blocks one of the steps below.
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
		// Wait for a running import before draining, because an import ends by appending a log entry. No new import
		// starts after g.cancel.
		g.restoring <- struct{}{}
		<-g.restoring
		g.drainInFlightEntries(ctx)
		// Raft waits for its outgoing requests, and a request to a slow peer has no time limit.
		abort := time.AfterFunc(g.streamTimeout(), func() { _ = g.cfg.transport.Close() })
		err = g.raft.Shutdown().Error()
		abort.Stop()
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

// drainInFlightEntries waits for in-flight entries and a transfer of leadership before Raft is shut down. A shutdown
// drops their futures, which would leak the goroutines that wait for them. Once ctx is done, it waits for another
// quarter of closeGrace, or longer if a log write is hung.
func (g *Group) drainInFlightEntries(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		g.leads.Wait()
		g.transferring <- struct{}{}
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
