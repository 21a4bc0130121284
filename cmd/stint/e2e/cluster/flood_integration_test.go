//go:build integration && unix

package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// With a slow network and long keys, the flood is more work than fits into the time for a decision. A connection has only one
// read of a few KiB in the queue, so the number of connections makes the backlog, and not the depth of their pipelines.
func TestAFloodOpensNoLimit(t *testing.T) {
	const roundTrip, decisionTimeout = 40 * time.Millisecond, 150 * time.Millisecond
	for _, c := range []struct{ flooded, quiet string }{
		{"leader", "leader"}, {"leader", "follower"}, {"follower", "follower"}, {"leader", "sidecar"}, {"sidecar", "leader"}, {"shard", "shard"},
	} {
		t.Run(c.flooded+", quiet at "+c.quiet, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, sim *harness.Cluster) {
				g, shard := sim.AddGroup("n", 3), sim.AddGroup("s", 1)
				for _, n := range sim.Nodes {
					n.Config.Fail, n.Config.DecisionTimeout = "open", decisionTimeout
				}
				g.Start()
				g.AwaitServing()
				leader := g.AwaitLeader()
				nodes := map[string]*node{"leader": leader, "follower": g.Without(leader)[0], "shard": shard[0]}
				if c.flooded == "shard" { // it owns no slot, and passes everything on
					shard.Start()
					shard.AwaitServing()
					g.AddShard(shard)
				}
				nodes["sidecar"] = sim.AddSidecar("sidecar", harness.Group{leader})
				nodes["sidecar"].Config.Fail, nodes["sidecar"].Config.DecisionTimeout = "open", decisionTimeout
				nodes["sidecar"].Start()
				nodes[c.quiet].Must("THROTTLE", "quiet", "1", "1/d")
				<-time.After(time.Second) // Raft has opened its connections, which takes several round trips
				for _, n := range g.Without(leader) {
					sim.SetFault(leader.Name, n.Name, testnet.Fault{Delay: roundTrip / 2})
					sim.SetFault(n.Name, leader.Name, testnet.Fault{Delay: roundTrip / 2})
				}
				var flood sync.WaitGroup
				for i := range 256 {
					flood.Go(func() {
						conn := sim.Conn(harness.Operator, nodes[c.flooded].Addr())
						defer conn.Close()
						var pipeline [][]string
						for j := range 16 {
							pipeline = append(pipeline, []string{"THROTTLE", fmt.Sprint(i, ":", j, strings.Repeat("k", 1900)), "5", "1/d"})
						}
						_ = conn.Send(time.Minute, pipeline...) // Receive fails too
						replies, err := conn.Receive(len(pipeline))
						if got := strings.Count(fmt.Sprint(replies), "[1 5 4 "); got != len(pipeline) {
							t.Errorf("%d requests of a pipeline were decided: %.200s, %v", got, fmt.Sprint(replies), err)
						}
					})
				}
				for range 5 {
					<-time.After(roundTrip)
					begun := time.Now()
					reply, err := nodes[c.quiet].Do("THROTTLE", "quiet", "1", "1/d")
					if took := time.Since(begun); !strings.HasPrefix(fmt.Sprint(reply), "[0 1 0 ") || took > 6*roundTrip {
						t.Errorf("a spent key gets %v, %v after %v", reply, err, took)
					}
				}
				flood.Wait()
			})
		})
	}
}

// A shard takes two commits to copy the catalog, which together outlast the time for a decision here.
func TestACopyOfTheCatalogOpensNoLimit(t *testing.T) {
	const roundTrip, decisionTimeout = 100 * time.Millisecond, 150 * time.Millisecond
	harness.Simulate(t, func(t *testing.T, sim *harness.Cluster) {
		first, g := sim.AddGroup("a", 1), sim.AddGroup("b", 3)
		for _, n := range g {
			n.Config.Fail, n.Config.DecisionTimeout = "open", decisionTimeout
		}
		harness.Group(sim.Nodes).Start()
		harness.Group(sim.Nodes).AwaitServing()
		first.AddShard(g)
		sim.Eventually("the slots are spread", func() bool {
			progress, _ := first[0].Do("SHARDS", "REBALANCE", "TOKEN", "t")
			return harness.Fields(progress)["done"] == int64(1)
		})
		leader := g.AwaitLeader()
		during(time.Second) // Raft has opened its connections
		for _, n := range g.Without(leader) {
			sim.SetFault(leader.Name, n.Name, testnet.Fault{Delay: roundTrip})
		}
		var operator sync.WaitGroup
		defer operator.Wait()
		for i, key := range keyOfEachShard {
			operator.Go(func() { _, _ = first[0].Do("POLICY", "SET", fmt.Sprint("p", i), "fixed-window", "1", "1h") })
			during(10 * time.Millisecond)
			if reply, err := leader.Do("THROTTLE", key, "5", "1/d"); !strings.HasPrefix(fmt.Sprint(reply), "[1 5 4 ") {
				t.Errorf("%s gets %v, %v", key, reply, err)
			}
			operator.Wait()
		}
	})
}
