//go:build integration && unix

package cluster

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

var scenarios = []scenario{
	{name: "calm", fault: func(_ *cluster, _ *rand.Rand, d time.Duration) { during(d) }},

	{name: "leader-killed", small: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		until(d, func() {
			during(between(r, 100*time.Millisecond, 500*time.Millisecond))
			l := c.nodes.AwaitLeader()
			l.Kill()
			c.nodes.AwaitLeader(l)
			during(between(r, 0, 300*time.Millisecond))
			l.Start()
		})
	}},

	{name: "all-killed", small: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		during(d / 2)
		for _, i := range r.Perm(len(c.nodes)) {
			c.nodes[i].Kill()
		}
		for _, i := range r.Perm(len(c.nodes)) {
			c.nodes[i].Start()
		}
		c.nodes.AwaitLeader()
		during(d / 4)
	}},

	{name: "leader-cut-off", small: true, pinned: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		until(d, func() {
			during(between(r, 50*time.Millisecond, 300*time.Millisecond))
			l := c.nodes.AwaitLeader()
			c.Isolate(l.Name, c.nodes.Names()...)
			c.nodes.AwaitLeader(l)
			during(between(r, 0, 500*time.Millisecond))
			c.heal()
		})
	}},

	// The leader's requests arrive, and the answers do not, until it is over.
	{name: "answers-held-back", pinned: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		until(d, func() {
			during(between(r, 50*time.Millisecond, 300*time.Millisecond))
			l := c.nodes.AwaitLeader()
			for _, n := range c.nodes.Without(l) {
				c.SetFault(n.Name, l.Name, testnet.Fault{Hold: true})
			}
			during(between(r, 100*time.Millisecond, 1200*time.Millisecond))
			c.heal()
		})
	}},

	{name: "one-way-cuts", pinned: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		until(d, func() {
			from, to := c.nodes[r.IntN(len(c.nodes))], c.nodes[r.IntN(len(c.nodes))]
			if from == to {
				return
			}
			f := testnet.Fault{Drop: true}
			if r.IntN(2) == 0 {
				f = testnet.Fault{Hold: true}
			}
			c.SetFault(from.Name, to.Name, f)
			during(between(r, 50*time.Millisecond, 600*time.Millisecond))
			if r.IntN(3) == 0 {
				c.heal()
			}
		})
	}},

	{name: "slow-network", fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		for _, from := range c.nodes {
			for _, to := range c.nodes {
				c.SetFault(from.Name, to.Name, testnet.Fault{Delay: between(r, time.Millisecond, 60*time.Millisecond)})
			}
		}
		during(d)
	}},

	{name: "transfers", fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		until(d, func() {
			n := c.nodes[r.IntN(len(c.nodes))]
			// It may fail, as when another one is under way.
			_, _ = n.Do("RAFT", "TRANSFER", c.nodes[r.IntN(len(c.nodes))].Name)
			during(between(r, 0, 100*time.Millisecond))
		})
	}},

	{name: "rolling-restarts", fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		for _, i := range r.Perm(len(c.nodes)) {
			n := c.nodes[i]
			n.Stop()
			during(d / 10)
			n.Start()
			c.Eventually("decisions can be made through "+n.Name, func() bool { return raftInfo(n)["serving"] == "1" })
		}
	}},

	{name: "snapshots", small: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
		until(d, func() {
			n := c.nodes[r.IntN(len(c.nodes))]
			_, _ = n.Do("RAFT", "SNAPSHOT")
			n.Kill()
			during(between(r, 0, 300*time.Millisecond))
			n.Start()
			c.nodes.AwaitLeader()
		})
	}},
}

// TestEveryHistoryHasAnOrder is the proof that the cluster is one server: under
// each kind of fault the answers that clients got are those that one server could
// have given, one after the other, each between its question and its answer.
func TestEveryHistoryHasAnOrder(t *testing.T) {
	everyHistory(t, 3, func(scenario) bool { return true })
}

// everyHistory puts a simulated cluster through each chosen scenario.
func everyHistory(t *testing.T, size int, chosen func(scenario) bool) {
	for _, s := range scenarios {
		if chosen(s) {
			t.Run(s.name, func(t *testing.T) {
				simulate(t, func(_ *testing.T, b *testbed) { b.startCluster(size, nil).prove(s) })
			})
		}
	}
}

func scenarioNamed(name string) scenario {
	return scenarios[slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })]
}

// until repeats what is done until the time is over.
func until(d time.Duration, do func()) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		do()
	}
}
