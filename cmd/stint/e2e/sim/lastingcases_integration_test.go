//go:build integration && unix

package sim

import (
	"context"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// withDefaultGroup starts a group with the default timeouts, and checks the invariants after the test. The nodes are
// in the order of their places after the leader.
func withDefaultGroup(t *testing.T, size int, test func(t *testing.T, g *raftGroup, nodes []*raftNode)) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		p := new(plan)
		p.shards, p.raftLog, p.electionTimeout = []int{size}, "wal", time.Second
		g := newRaftGroup(c, p)
		g.repair()
		g.awaitAgreement()
		defer g.crashAll()
		if g.awaitAllVoters() {
			var nodes []*raftNode
			for places := range size {
				nodes = append(nodes, g.nodeAfter(g.firstLeader, places))
			}
			test(t, g, nodes)
		}
		for _, v := range g.check() {
			t.Error(v)
		}
	})
}

func slowDown(nodes ...*raftNode) {
	for _, n := range nodes {
		n.slowSync.Store(int64(400 * time.Millisecond))
	}
}

// missBulkLoad brings a follower back on slow links after 5 MB.
func (g *raftGroup) missBulkLoad(n *raftNode, bandwidth int, compact bool) {
	g.plan.bulkBytes, g.plan.bandwidth = 5_000_000, bandwidth
	g.crashNode(n)
	g.loadBulk()
	if compact {
		g.compactLeadersLog()
	}
	g.startOnSlowLinks(n)
}

func TestAQuorumRecoversWhileAFaultStays(t *testing.T) {
	for name, c := range map[string]struct {
		size   int
		within time.Duration
		inject func(g *raftGroup, n []*raftNode) (quorum []*raftNode)
	}{
		"slow disks": {3, 20 * time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			slowDown(n...)
			g.crashNode(n[0])
			return n[1:]
		}},
		"two fast voters need a slow one": {5, livenessBound, func(g *raftGroup, n []*raftNode) []*raftNode {
			slowDown(n[4])
			g.crashNode(n[0])
			g.crashNode(n[1])
			return n[2:]
		}},
		"the quorum returns after a slow vote": {3, 6 * time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			g.crashNode(n[2])
			g.counter.send(n[0].process.Load(), true) // now only n[1] can succeed the leader
			slowDown(n[1])
			term := n[1].process.Load().Status().Term
			g.crashNode(n[0])
			g.startNode(n[2])
			if !testnet.Await(livenessBound, func() bool { return n[1].process.Load().Status().Term > term }) {
				g.violate(unexpected, "no election begins")
			}
			g.crashNode(n[2])
			time.Sleep(time.Minute)
			n[1].slowSync.Store(0)
			g.startNode(n[2])
			return n[1:]
		}},
		"a slow voter, and a leader that refuses the third node": {3, 10 * time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			slowDown(n[1])
			if err := n[0].process.Load().Transfer(n[2].name); err != nil {
				g.violate(unexpected, "%v", err)
			}
			time.Sleep(10 * time.Millisecond)
			g.setLink(n[0], n[2], testnet.Fault{Refuse: true})
			return n[:2]
		}},
		"a slow voter, and a leader that refuses both followers": {3, livenessBound, func(g *raftGroup, n []*raftNode) []*raftNode {
			slowDown(n[1])
			for _, follower := range n[1:] {
				g.setLink(follower, n[0], testnet.Fault{Refuse: true})
			}
			return n[1:]
		}},
		"a backlog at 5 Mbit/s": {3, 10 * time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			g.missBulkLoad(n[1], 625_000, false)
			return n
		}},
		"the quorum needs a backlog at 2 Mbit/s": {3, 25 * time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			g.missBulkLoad(n[1], 250_000, false)
			g.crashNode(n[2])
			return n[:2]
		}},
		"the leader changes again and again during a backlog": {3, time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			g.missBulkLoad(n[1], 625_000, false)
			for range 6 {
				time.Sleep(3 * time.Second)
				g.operate(g.findLeader(), func(p *raftProcess) error { return p.Transfer("") })
			}
			return n
		}},
		"a snapshot's connection goes silent": {3, 15 * time.Second, func(g *raftGroup, n []*raftNode) []*raftNode {
			g.missBulkLoad(n[1], 625_000, true)
			time.Sleep(2 * time.Second)
			g.silenceTransfers(n[1])
			return n
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withDefaultGroup(t, c.size, func(_ *testing.T, g *raftGroup, nodes []*raftNode) {
				g.awaitLiveness(c.inject(g, nodes), c.within)
			})
		})
	}
}

func TestASlowTransferDoesNotHoldUpAStop(t *testing.T) {
	withDefaultGroup(t, 3, func(t *testing.T, g *raftGroup, nodes []*raftNode) {
		g.missBulkLoad(nodes[1], 125_000, false)
		time.Sleep(2 * time.Second)
		begun := time.Now()
		err := nodes[0].process.Load().Close(context.Background())
		if took := time.Since(begun); err != nil || took > 3*time.Second {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestAFailoverOnFastDisksHasOneCandidate(t *testing.T) {
	withDefaultGroup(t, 5, func(t *testing.T, g *raftGroup, nodes []*raftNode) {
		for i, n := range nodes {
			n.slowSync.Store(int64(2*time.Millisecond + time.Duration(i)*250*time.Microsecond))
		}
		for range 10 {
			time.Sleep(time.Second)
			leader := g.findLeader()
			term := leader.process.Load().Status().Term
			g.crashNode(leader)
			candidates := map[string]bool{}
			for end := time.Now().Add(100 * time.Millisecond); time.Now().Before(end); time.Sleep(time.Millisecond) {
				for _, n := range nodes {
					if p := n.process.Load(); p != nil && p.Status().State == "candidate" {
						candidates[n.name] = true
					}
				}
			}
			if next := g.findLeader(); next == nil || len(candidates) != 1 {
				t.Fatalf("after term %d, the candidates were %v%s", term, candidates, g.describeNodes())
			}
			g.startNode(leader)
		}
	})
}

func TestATransferFromASlowDiskReportsItsSuccess(t *testing.T) {
	withDefaultGroup(t, 3, func(t *testing.T, g *raftGroup, nodes []*raftNode) {
		nodes[0].slowSync.Store(int64(700 * time.Millisecond))
		if err := nodes[0].process.Load().Transfer(""); err != nil {
			t.Errorf("%v%s", err, g.describeNodes())
		}
	})
}
