//go:build integration && unix

package cluster

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestMaxmemoryIsSetWhereKeysAreDecided(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{3, 1}, nil)
		g, other := s.shard(1).nodes, s.shard(2).nodes[0]
		leader := g.AwaitLeader()
		follower := g.Without(leader)[0]
		all := func(want string) {
			t.Helper()
			for _, n := range g {
				if got := n.Info("INFO")["maxmemory"]; n.Running() && got != want {
					t.Errorf("node %s has maxmemory %s, want %s", n.Name, got, want)
				}
			}
		}
		g.AwaitServing()
		follower.Must("CONFIG", "SET", "maxmemory", "2mb")
		all("2097152")
		if got := other.Info("INFO")["maxmemory"]; got != "0" {
			t.Errorf("the other shard has maxmemory %s", got)
		}
		if _, err := follower.Do("CONFIG", "SET", "maxmemory", "3mb", "maxclients", "0"); err == nil {
			t.Error("maxclients 0 is accepted")
		}
		all("2097152")

		sidecar := b.AddSidecar("sidecar", harness.Group{leader})
		sidecar.Start()
		if _, err := sidecar.Do("CONFIG", "SET", "maxmemory", "3mb"); err == nil || !strings.Contains(err.Error(), leader.Addr()) {
			t.Errorf("on a sidecar: %v", err)
		}

		g.Without(leader, follower)[0].Kill()
		leader.Must("CONFIG", "SET", "maxmemory", "4mb") // and so it holds after a failover
		all("4194304")

		b.SetFault(follower.Name, leader.Name, testnet.Fault{Drop: true})
		if _, err := follower.Do("CONFIG", "SET", "maxmemory", "5mb"); err == nil || !strings.Contains(err.Error(), "the leader, "+leader.Name) {
			t.Errorf("without an answer of the leader: %v", err)
		}
		all("4194304")
	})
}
