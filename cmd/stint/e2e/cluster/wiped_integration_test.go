//go:build integration && unix

package cluster

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestAWipedVoterGivesNothingAway: units that the leader and one follower have
// acknowledged are on those two nodes only. If the follower loses its folder and
// comes back under its name, it must not elect, together with the node that has
// never heard of the units, a leader that would grant them again.
func TestAWipedVoterGivesNothingAway(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		take := []string{"THROTTLE", "wiped", "100", "1/h"}
		leader := c.nodes.AwaitLeader()
		rest := c.nodes.Without(leader)
		wiped, behind := rest[0], rest[1]
		c.Isolate(behind.Name, c.nodes.Names()...)
		w := c.connect(leader)
		defer w.Close()
		units := int64(0)
		for range 7 {
			if _, o, err := exchange(w, 10*time.Second, take); o != harness.Decided {
				t.Fatalf("the leader and one follower decide nothing: %v", err)
			}
			units++
		}
		old := membersOf(leader)[wiped.Name]["id"]
		leader.Kill()
		wiped.Kill()
		wiped.Wipe()
		c.heal()
		wiped.Start()
		// Nothing can be decided; should it be, the units must be there.
		until(8*electionTimeout, func() {
			for _, n := range rest {
				w := c.connect(n)
				replies, o, _ := exchange(w, callTimeout, append(take, "1", "PEEK"))
				w.Close()
				if o == harness.Decided {
					t.Fatalf("without the only node that knows of %d units, node %s answers %v", units, n.Name, replies)
				}
			}
			during(electionTimeout / 20)
		})
		leader.Start()
		c.ready()
		for _, n := range c.nodes {
			if left := remaining(n, take); left != 100-units {
				t.Errorf("node %s: %d units are left, want %d", n.Name, left, 100-units)
			}
		}
		c.Eventually("the wiped node votes again", func() bool {
			l := c.nodes.Leader()
			return l != nil && l != wiped && membersOf(l)[wiped.Name]["role"] == "voter"
		})
		if id := membersOf(c.nodes.AwaitLeader())[wiped.Name]["id"]; id == old || id == nil {
			t.Errorf("the wiped node is a member as %q, as it was before", id)
		}
		if n := len(rowsOf(c.nodes.AwaitLeader(), "RAFT", "SERVER", "LIST")); n != 3 {
			t.Errorf("the cluster has %d members", n)
		}
		c.converged()
	})
}
