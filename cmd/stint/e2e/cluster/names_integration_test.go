//go:build integration && unix

package cluster

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// No name is refreshed during the rollout, so the last node finds those of all others stale.
func TestARollingRestartDoesNotWaitForDNS(t *testing.T) {
	for what, stale := range staleNames {
		for _, leaderAt := range []int{0, 2} {
			t.Run(fmt.Sprint(what, ", leader at ", leaderAt), func(t *testing.T) {
				simulate(t, func(t *testing.T, b *testbed) {
					c, p := b.startPods(3)
					leader, r := c.nodes.AwaitLeader(), seeded(t)
					order := append(c.nodes.Without(leader), leader)
					order[leaderAt], order[2] = order[2], order[leaderAt]
					var total, errs int64
					for _, n := range order {
						others := c.nodes.Without(n)
						stop := c.count(others, r, 16*pace, func(through *node, err error) {
							if atomic.AddInt64(&errs, 1) < 10 {
								t.Errorf("through %s, while %s restarts: %v", through.Name, n.Name, err)
							}
						})
						during(200 * time.Millisecond)
						n.Stop()
						stale(p, n, others[0])
						during(time.Second)
						p.move(n)
						ip := p.ips[n]
						defer time.AfterFunc(dnsCache, func() { p.net.SetName(podName(n), ip) }).Stop()
						n.Start()
						c.awaitCatchUp(n)
						total += stop()
					}
					if got, err := leader.Do("INCRBY", "count", "0"); got != total || total == 0 {
						t.Errorf("the count is %v (%v) after %d increments", got, err, total)
					}
				})
			})
		}
	}
}

// The name of the leader says nothing about its crash, and Raft's own timers would take more than a second.
func TestALeaderWithAStaleNameIsReplacedAtOnce(t *testing.T) {
	for what, stale := range staleNames {
		t.Run(what, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				c, p := b.startPods(3)
				n, others := c.nodes[0], c.nodes[1:]
				n.Stop()
				stale(p, n, others[0])
				p.move(n)
				n.Start()
				c.awaitCatchUp(n)
				c.leadBy(n)
				n.Kill()
				during(300 * time.Millisecond)
				if others.Leader() == nil {
					t.Error("no node leads 300 ms after the crash")
				}
			})
		})
	}
}

// Only the nodes that have stayed can tell a node without a directory where the leader is.
func TestAnEmptyNodeFindsALeaderWithAStaleName(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c, p := b.startPods(3)
		moved, empty := c.nodes[0], c.nodes[1]
		for _, n := range (harness.Group{moved, empty}) {
			n.Stop()
			staleNames["no such host"](p, n, nil)
			p.move(n)
			if n == empty {
				n.Wipe()
			}
			n.Start()
			c.ready()
			if n == moved {
				c.awaitCatchUp(n)
				c.leadBy(n)
			}
		}
	})
}

// leadBy moves the leadership to a node.
func (c *cluster) leadBy(n *node) {
	c.T.Helper()
	if leader := c.nodes.AwaitLeader(); leader != n {
		leader.Must("RAFT", "TRANSFER", n.Name)
	}
	c.Eventually(n.Name+" leads", func() bool { return c.nodes.Leader() == n })
	c.ready()
}
