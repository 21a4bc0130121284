//go:build integration && unix

package cluster

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// tolerableSync makes no commit late, but makes a bad leader.
const tolerableSync = 400 * time.Millisecond

// slowDownInTurns makes the syncs of one node after the other slow, each for the length of a turn. A nil node is a
// turn in which no disk is slow.
func slowDownInTurns(rounds int, turn time.Duration, nodes ...*node) {
	for range rounds {
		for _, n := range nodes {
			if n == nil {
				during(turn)
				continue
			}
			n.Disk.SetSyncTime(slowSync)
			during(turn)
			n.Disk.SetSyncTime(0)
		}
	}
}

func TestLateCommitsAddUpAcrossQuietSeconds(t *testing.T) {
	eachLogStore(t, func(t *testing.T, store string) {
		withBusyGroup(t, 3, store, func(t *testing.T, _ *harness.Cluster, g harness.Group) {
			slowDownInTurns(2, 3*time.Second, g[0], nil)
			if countHandovers(g) != 1 || g.Leader() == g[0] {
				t.Fatalf("%d handovers after two bursts", countHandovers(g))
			}
			term := raftInfo(g[1])["term"]
			g[0].Disk.SetSyncTime(slowSync)
			for range 10 {
				g[1].Must("INCR", "k")
				during(300 * time.Millisecond)
			}
			slowDownInTurns(3, 3*time.Second, nil, g[0])
			if now := raftInfo(g[1])["term"]; now != term {
				t.Errorf("the term has gone from %s to %s", term, now)
			}
		})
	})
}

func TestDisksThatAreSlowInTurnsDoNotPassTheLeadershipAround(t *testing.T) {
	t.Run("all", func(t *testing.T) {
		withBusyGroup(t, 3, "wal", func(t *testing.T, _ *harness.Cluster, g harness.Group) {
			slowDownInTurns(5, 3*time.Second, g...)
			if count := countHandovers(g); count != 0 {
				t.Errorf("%d handovers", count)
			}
		})
	})
	t.Run("all but one", func(t *testing.T) {
		for healthy := 1; healthy < 3; healthy++ {
			withBusyGroup(t, 3, "wal", func(t *testing.T, _ *harness.Cluster, g harness.Group) {
				slowDownInTurns(3, 3*time.Second, g[0], nil, g[3-healthy], nil)
				if countHandovers(g) != 1 || g.Leader() != g[healthy] {
					t.Errorf("%s leads after %d handovers, want %s", g.AwaitLeader().Name, countHandovers(g), g[healthy].Name)
				}
			})
		}
	})
}

// Unready nodes get no requests. The leader's own probes are late for less than 4 s in 30.
func TestAnUnreadyLeaderHandsOverWithoutRequests(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 3)
		for _, n := range g {
			n.Config.Raft.ElectionTimeout = time.Second
			n.Config.DecisionTimeout = 100 * time.Millisecond
		}
		g.Start()
		g.AwaitReady()
		leader := g.AwaitLeader()
		leader.Disk.SetSyncTime(120 * time.Millisecond)
		for range 3 {
			if decides(leader, "k")() {
				t.Fatal("the commit is not late")
			}
			during(50 * time.Millisecond)
		}
		during(5 * time.Second)
		if count := countHandovers(g); count != 1 {
			t.Errorf("%d handovers", count)
		}
	})
}

// withFollowers runs a test on an idle group twice, with the followers in either order.
func withFollowers(t *testing.T, test func(t *testing.T, c *harness.Cluster, leader, a, b *node)) {
	for first := range 2 {
		harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
			g := declaredGroup(c, 3, "")[:3]
			g.AwaitReady()
			leader := g.AwaitLeader()
			followers := g.Without(leader)
			test(t, c, leader, followers[first], followers[1-first])
		})
	}
}

func TestAmongEqualLogsTheFastestDiskTakesOver(t *testing.T) {
	for name, transfer := range map[string]func(c *harness.Cluster, leader *node, followers harness.Group){
		"RAFT TRANSFER":               func(_ *harness.Cluster, leader *node, _ harness.Group) { leader.Must("RAFT", "TRANSFER") },
		"RAFT TRANSFER on a follower": func(_ *harness.Cluster, _ *node, f harness.Group) { f[0].Must("RAFT", "TRANSFER") },
		"a shutdown":                  func(_ *harness.Cluster, leader *node, _ harness.Group) { leader.Stop() },
		"a members file": func(c *harness.Cluster, leader *node, f harness.Group) {
			declare(c, append(harness.Group{leader}, f...), f.RaftAddrs())
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFollowers(t, func(t *testing.T, c *harness.Cluster, leader, healthy, slow *node) {
				// The slow follower responds first while there is nothing to store.
				c.SetFault(healthy.Name, leader.Name, testnet.Fault{Delay: 40 * time.Millisecond})
				slow.Disk.SetSyncTime(tolerableSync)
				leader.Must("INCR", "k")
				during(2 * time.Second)
				followers := harness.Group{healthy, slow}
				transfer(c, leader, followers)
				if followers.AwaitLeader() == slow {
					t.Errorf("%s leads", slow.Name)
				}
			})
		})
	}
}

func TestASlowDiskHandsOverToTheFastestOne(t *testing.T) {
	for slow := 1; slow < 3; slow++ {
		withBusyGroup(t, 3, "wal", func(t *testing.T, c *harness.Cluster, g harness.Group) {
			c.SetFault(g[3-slow].Name, g[0].Name, testnet.Fault{Delay: 40 * time.Millisecond})
			g[slow].Disk.SetSyncTime(tolerableSync)
			g[0].Disk.SetSyncTime(slowSync)
			if next := g.AwaitLeader(g[0]); next == g[slow] || countHandovers(g) != 1 {
				t.Errorf("%s leads after %d handovers", next.Name, countHandovers(g))
			}
		})
	}
}

func TestASlowFollowerThatIsAheadDoesNotTakeOver(t *testing.T) {
	withFollowers(t, func(t *testing.T, _ *harness.Cluster, leader, healthy, throttled *node) {
		healthy.Disk.SetSyncTime(20 * time.Millisecond)
		throttled.Disk.SetSyncTime(tolerableSync)
		leader.Must("INCR", "k")
		during(time.Second)
		throttled.Disk.SetSyncTime(0)
		leader.Must("INCR", "k")
		leader.Must("RAFT", "TRANSFER")
		if (harness.Group{healthy, throttled}).AwaitLeader() == throttled {
			t.Errorf("%s leads", throttled.Name)
		}
	})
}

// The leader has not yet noticed that its fastest follower is gone.
func TestASlowerFollowerTakesOverIfTheFastestFallsSilent(t *testing.T) {
	for name, afterwards := range map[string]func(leader *node){
		"idle":         func(*node) { during(300 * time.Millisecond) },
		"with a write": func(leader *node) { leader.Must("INCR", "k") },
	} {
		t.Run(name, func(t *testing.T) {
			withFollowers(t, func(t *testing.T, c *harness.Cluster, leader, silent, slower *node) {
				slower.Disk.SetSyncTime(30 * time.Millisecond)
				leader.Must("INCR", "k")
				during(time.Second)
				c.SetFault(leader.Name, silent.Name, testnet.Fault{Drop: true})
				afterwards(leader)
				leader.Must("RAFT", "TRANSFER")
				if (harness.Group{silent, slower}).AwaitLeader() != slower {
					t.Errorf("%s does not lead", slower.Name)
				}
			})
		})
	}
}
