//go:build integration && unix

package cluster

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestANonVoterProvesNothing: a leader that can reach a node without a vote only
// must neither decide nor take its answers for a majority's.
func TestANonVoterProvesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, firstIsPatient)
		guest := c.AddMember("n4", c.nodes)
		configure(guest)
		c.nodes = append(c.nodes, guest)
		c.repair()
		role := func() any { return membersOf(c.nodes.AwaitLeader())[guest.Name]["role"] }
		c.Eventually("the new node is a member", func() bool { return role() != nil })
		c.must("RAFT", "SERVER", "DEMOTE", guest.Name)
		c.ready()
		for i := range 3 {
			for _, w := range c.staleRead(i, guest) {
				t.Error(w)
			}
		}
		// From here on the first node waits no longer than the others.
		c.nodes[0].Stop()
		c.nodes[0].Config.Raft.ElectionTimeout = electionTimeout
		c.nodes[0].Start()
		c.ready()
		s := scenario{name: "non-voter", pinned: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
			until(d, func() {
				during(between(r, 50*time.Millisecond, 300*time.Millisecond))
				l := c.nodes.AwaitLeader()
				for _, n := range c.nodes {
					if n != l && n != guest {
						c.Isolate(n.Name, l.Name)
						c.Isolate(n.Name, guest.Name)
					}
				}
				c.nodes.AwaitLeader(l)
				during(between(r, 0, 500*time.Millisecond))
				c.heal()
			})
		}}
		c.prove(s)
		if got := role(); got != "non-voter" {
			t.Errorf("the node that was demoted is %q now", got)
		}
		c.must("RAFT", "SERVER", "PROMOTE", guest.Name)
		c.Eventually("the new node votes", func() bool { got := role(); return got == "voter" || got == "leader" })
		c.converged()
	})
}
