//go:build integration && unix

package cluster

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// These are about one change of size that overtakes another, while the nodes get their files at different times.

// terminate stops nodes at once, as a scale-down does, and returns a function that waits for them.
func terminate(g harness.Group) (wait func()) {
	var stopping sync.WaitGroup
	for _, n := range g {
		stopping.Go(n.Stop)
	}
	time.Sleep(time.Second)
	return stopping.Wait
}

func startWithDelay(g harness.Group) {
	for _, n := range g {
		n.Config.ShutdownDelay = 20 * time.Second
	}
	g.Start()
}

func mustResize(c *harness.Cluster, stay, leave harness.Group) {
	c.T.Helper()
	if err := resize(c, stay, leave); err != nil {
		c.T.Fatal(err)
	}
}

func TestNodesThatJoinWhileTheyStopGetNoVote(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 1, embedded.FailError)[:3]
		declare(c, g[1:], g.RaftAddrs())
		startWithDelay(g[1:])
		mustResize(c, g[:1], g[1:2])
		stopped := terminate(g[1:])
		declare(c, g[:1], g.RaftAddrs()) // the file of the upgrade, which is rolled back already
		stopped()
		awaitRoles(c, g[0], "n0 n1? n2?")
		declare(c, g[:1], g[:1].RaftAddrs())
		awaitRoles(c, g[0], "n0")
	})
}

func TestARollbackWaitsForNodesThatAreStopping(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 1, embedded.FailOpen)[:3]
		declare(c, g, g.RaftAddrs())
		startWithDelay(g[1:])
		awaitRoles(c, g[0], "n0 n1 n2")
		stop := takeUnits(c, g[:1])
		mustResize(c, g[:1], g[1:2])
		stopped := terminate(g[1:])
		mustResize(c, g, nil)
		stopped()
		g[1:].Start()
		c.Eventually("it lets a rollout go on", func() bool { return passesRollout(g[1]) })
		if got := roles(g[1]); !strings.Contains(got, "n1 ") {
			t.Errorf("it does so without a vote: %s", got)
		}
		awaitRoles(c, g[0], "n0 n1 n2")
		stop()
	})
}

func TestAnEmptyNodeIsNotReadyBesideASingleServer(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 0, embedded.FailOpen)[:3]
		declare(c, g, g.RaftAddrs())
		l, err := c.Network().Host(g[0].Name).Listen(context.Background(), "tcp", g.RaftAddrs()[0])
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() { // as the stint command does while it is alone
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				conn.Close()
			}
		}()
		g[1].Start()
		holdsRollout(c, g[1], "a single server has the state, and the third node is down")
	})
}

func TestANodeIsNotReadyWhenItsListLacksAQuorum(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 3, embedded.FailOpen)[:3]
		for _, n := range g {
			n.Kill()
		}
		declare(c, g[:1], g[:1].RaftAddrs())
		g[0].Start()
		holdsRollout(c, g[0], "no rollout can bring its quorum back")
	})
}

func TestAFounderDoesNotWaitForTheFilesOfOthers(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 0, embedded.FailOpen)
		asNode := g[0].Config.Raft
		g[0].Config.Raft = embedded.Raft{}
		g[0].Start()
		g[0].Must("LIMIT", "token-bucket:1:1/d", "k")
		g[0].Stop()
		g[0].Config.Raft = asNode
		declare(c, g, g.RaftAddrs())
		declare(c, g[1:3], g[:3].RaftAddrs())
		g[1:].Start()
		g[0].Start()
		if reply, err := g[0].Do("LIMIT", "token-bucket:1:1/d", "k"); err != nil || reply.([]any)[0] != int64(0) {
			t.Errorf("the first request for a spent key: %v, %v", reply, err)
		}
		awaitRoles(c, g[0], "n0 n1 n2 n3 n4")
	})
}

func TestDroppedNodesAreNoSecondLimiter(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := failingBy(c, embedded.FailOpen, func(n *embedded.Config) { n.ClusterAddr = c.Addr() })
		for _, n := range g[1:] {
			n.Kill()
		}
		c.Eventually("the recovery is accepted", func() bool { _, err := g[0].Do("RAFT", "RECOVER", "CONFIRM"); return err == nil })
		g[0].Kill()
		g[0].Start()
		g[:1].AwaitServing()
		g[1:].Start()
		g[1:].AwaitLeader()
		for _, n := range g[1:] {
			checkExcluded(t, c, n, "has recovered the cluster from a quorum loss without this node")
			n.Stop()
			n.Wipe()
		}
		g[1:].Start()
		awaitRoles(c, g[0], "n1 n2 n3")
	})
}
