//go:build unix

package cluster

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/health"
)

// awaitHealthy waits until stint status would call a node healthy, as the manual tells an operator to.
func (c *cluster) awaitHealthy(n *node) {
	c.T.Helper()
	c.Eventually("node "+n.Name+" is healthy", func() bool {
		info := n.Info("INFO")
		return info != nil && len(health.Judge(health.Info(info))) == 0
	})
}

// count has clients increment one key through nodes, with a mean pause between calls, until stop is called. Every
// error goes to failed.
func (c *cluster) count(nodes harness.Group, r *rand.Rand, pause time.Duration, failed func(*node, error)) (stop func() (acknowledged int64)) {
	var sum atomic.Int64
	stopClients := spawn(c.T, r, func(ctx context.Context, id int, r *rand.Rand) {
		n := nodes[id%len(nodes)]
		w := c.connect(n)
		defer w.Close()
		for think(ctx, r, pause) {
			if _, err := w.Do(patience, "INCR", "count"); err != nil {
				failed(n, err)
			} else {
				sum.Add(1)
			}
		}
	})
	return func() int64 { stopClients(); return sum.Load() }
}
