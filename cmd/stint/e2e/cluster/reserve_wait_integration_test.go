//go:build integration && unix

package cluster

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goclient "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// The client's node loses its quorum for 20 s, and meanwhile allows every check by the failure mode open.
func TestWaitersDoNotPassWhileAPolicyFailsOpen(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, cl *harness.Cluster) {
		g := cl.AddGroup("n", 3)
		startForReserving(g...)
		g[0].Must(strings.Fields("POLICY SET slots concurrency 2 1m FAIL open")...)
		g[0].Must(strings.Fields("POLICY SET turns calendar-window 1000 month FAIL open")...)
		c, ctx := newReserver(t, cl, goclient.Options{}, g[0]), t.Context()
		var callers sync.WaitGroup
		var running atomic.Int64
		for range 20 {
			callers.Go(func() {
				c.is(c.Lease(ctx, "slots", "k", 10*time.Minute, func(context.Context) error {
					defer running.Add(-1)
					if n := running.Add(1); n > 2 {
						t.Errorf("%d jobs run in 2 slots", n)
					}
					time.Sleep(2 * time.Second)
					return nil
				}), nil)
			})
		}
		time.Sleep(time.Second)
		cl.Isolate(g[0].Name, g.Names()...)
		var turns atomic.Int64
		for _, longest := range []time.Duration{10 * time.Second, time.Minute, time.Minute} {
			callers.Go(func() {
				r, err := goclient.Wait(ctx, longest, func(ctx context.Context) (goclient.Result, error) { return c.Limit(ctx, "turns", "k") })
				if longest < time.Minute {
					c.is(err, goclient.ErrUnavailable)
				} else if err == nil && r.Reason == "ok" {
					turns.Add(1)
				}
			})
		}
		time.Sleep(20 * time.Second)
		cl.Heal()
		callers.Wait()
		cl.Eventually("the queue is empty", func() bool { return c.Stats().Queued == 0 })
		if r, err := c.Limit(ctx, "turns", "k", goclient.Cost(0)); err != nil || turns.Load() != 2 || r.Remaining != 998 {
			t.Errorf("%d waits got a turn, and left %+v, %v", turns.Load(), r, err)
		}
	})
}
