//go:build unix

package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// runElections carries a plan of newElectionPlan out and returns what has happened.
func runElections(c *harness.Cluster, p *plan) *history {
	g := newRaftGroup(c, p)
	g.repair()
	g.awaitAgreement()
	g.setSlowSyncs(p.slowSyncs)
	stopClients := g.startClients()
	for _, s := range p.raftSteps {
		s.do(g)
	}
	g.setSlowSyncs(0)
	stopClients()
	g.awaitAgreement()
	g.runLastingFaults()
	g.crashAll()
	return g.history
}

func (g *raftGroup) crashAll() {
	for _, n := range g.nodes {
		g.crashNode(n)
	}
	g.background.Wait()
}

// startClients starts a client on each node.
func (g *raftGroup) startClients() (stop func()) {
	var clients sync.WaitGroup
	stopping := make(chan struct{})
	for i, n := range g.nodes {
		d := newDice(g.plan.seed, uint64(100+i))
		clients.Go(func() {
			for {
				select {
				case <-stopping:
					return
				case <-time.After(d.between(time.Millisecond, g.plan.writePause)):
				}
				if p := n.process.Load(); p != nil {
					g.counter.send(p, !d.oneIn(4))
				}
			}
		})
	}
	return func() {
		close(stopping)
		clients.Wait()
	}
}

// awaitAgreement waits until a new write is acknowledged, and every node has applied that write.
func (g *raftGroup) awaitAgreement() {
	var written int64
	isBehind := func(n *raftNode) bool {
		p := n.process.Load()
		return p == nil || g.counter.checkApplied(n.name, p.keyspace) < written
	}
	agreed := testnet.Await(20*time.Second, func() bool {
		if leader := g.findLeader(); leader != nil && written == 0 {
			written, _ = g.counter.send(leader.process.Load(), true)
		}
		return written != 0 && !slices.ContainsFunc(g.nodes, isBehind)
	})
	if !agreed {
		g.violate(stuck, "the last write is %#x%s", written, g.describeNodes())
	}
}

func (g *raftGroup) describeNodes() string {
	var b strings.Builder
	for _, n := range g.nodes {
		if p := n.process.Load(); p != nil {
			s := p.Status()
			first, last := p.disk.bounds()
			fmt.Fprintf(&b, "\n%s: %s in term %d of %d voters, snapshot %d, log %d to %d, committed %d, applied %d; %s",
				n.name, s.State, s.Term, s.Voters, s.SnapshotIndex, first, last, s.CommitIndex, s.AppliedIndex, s.Why)
		}
	}
	return b.String()
}

func missingFromElections(seen coverage) (missing []string) {
	for _, m := range slices.Concat(electionMoments, catchUpMoments, []moment{atOwnSnapshot, atAppend, outsiderLeads, nodeUnready}) {
		if seen[string(m)] == 0 && !slices.Contains(missing, string(m)) {
			missing = append(missing, string(m))
		}
	}
	return missing
}
