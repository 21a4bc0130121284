//go:build integration && unix

package cluster

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

func passesRollout(n *node) bool { return adminStatus(n, "/readyz?rollout") == 200 }

func holdsRollout(c *harness.Cluster, n *node, while string) {
	c.T.Helper()
	if within(40*time.Second, func() bool { return passesRollout(n) }) {
		c.T.Errorf("%s lets a rollout go on while %s", n.Name, while)
	}
}

func TestARolloutGoesOnOnlyToNodesThatDoNotRun(t *testing.T) {
	for _, mode := range []embedded.FailMode{embedded.FailError, embedded.FailOpen} {
		t.Run(string(mode), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := declaredGroup(c, 3, mode)[:3]
				last := g[2]
				c.Eventually("it passes", func() bool { return passesRollout(last) })

				c.Isolate(last.Name, g.Names()...)
				c.Eventually("it is cut off", func() bool { return adminStatus(last, "/readyz") == 503 })
				if passes := passesRollout(last); passes != (mode == embedded.FailOpen) {
					t.Errorf("a node that was ready and is cut off passes: %v", passes)
				}
				last.Stop()
				last.Start()
				holdsRollout(c, last, "it cannot reach the others")

				g[0].Kill()
				c.Heal()
				c.Isolate(last.Name, g[1].Name)
				holdsRollout(c, last, "it could form a quorum with a node that it cannot reach")

				g[1].Kill()
				c.Heal()
				c.Eventually("it passes, so that the others are replaced", func() bool { return passesRollout(last) })
				if code := adminStatus(last, "/readyz"); code != 503 {
					t.Errorf("/readyz without a quorum: %d", code)
				}
				g[1].Start()
				g[1:].AwaitServing()
				c.Eventually("the next one passes", func() bool { return passesRollout(g[1]) })
			})
		})
	}
}

func TestARolloutRepairsAClusterThatHasNeverStarted(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 3)
		for _, n := range []*node{g[2], g[1], g[0]} {
			n.Start()
			if passesRollout(n) {
				t.Errorf("%s passes at once", n.Name)
			}
			c.Eventually(n.Name+" passes", func() bool { return passesRollout(n) })
		}
		g[0].Must("THROTTLE", "k", "1", "1/s")
	})
}
