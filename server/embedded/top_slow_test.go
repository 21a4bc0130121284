//go:build slow

package embedded

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestTopShowsASteadyRateOnACluster(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		configs := threeNodes(t, sim)
		nodes := []*Server{start(t, configs[0]), start(t, configs[1]), start(t, configs[2])}
		leader := leaderOf(t, nodes...)
		follower := (leader + 1) % 3
		waitReady(t, nodes[follower])
		sendSteadily(t, nodes[follower], 4*time.Minute, time.Minute, "k")

		if err := nodes[follower].Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		nodes[follower] = startReady(t, configs[follower])
		sendSteadily(t, nodes[follower], 0, time.Minute, "k")

		do(t, redisOf(t, nodes[leader]), "RAFT", "TRANSFER")
		if leaderOf(t, nodes...) == leader {
			t.Fatal("the leader has not changed")
		}
		sendSteadily(t, nodes[follower], 0, 2*time.Minute, "k")
	})
}

func TestTopShowsASteadyRateOnShards(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(c *Config) { c.DebugClock = nil })
		sendSteadily(t, second, 4*time.Minute, 3*time.Minute, "p:"+keyOn(first, 1, "p"), "p:"+keyOn(first, 2, "p"))
	})
}
