//go:build unix

package cluster

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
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

func TestOneCutOffFollowerDeposesNobody(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, func(_ int, n *node) { n.Config.Raft.ElectionTimeout = 2 * time.Second })
		leader := c.nodes.AwaitLeader()
		follower, term := c.nodes.Without(leader)[0], raftInfo(leader)["term"]
		for _, ways := range [][]struct{ from, to string }{
			{{leader.Name, follower.Name}}, {{follower.Name, leader.Name}}, {{leader.Name, follower.Name}, {follower.Name, leader.Name}},
		} {
			for _, w := range ways {
				c.SetFault(w.from, w.to, testnet.Fault{Drop: true})
			}
			c.Eventually("the follower gives up on the leader", func() bool { return raftInfo(follower)["state"] == "candidate" })
			c.heal()
			c.awaitHealthy(follower)
			if now := raftInfo(follower)["term"]; now != term {
				t.Fatalf("losing %v has raised the term from %s to %s", ways, term, now)
			}
		}
	})
}
