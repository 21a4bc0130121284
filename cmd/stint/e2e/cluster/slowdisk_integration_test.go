//go:build integration && unix

package cluster

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const slowSync = 700 * time.Millisecond

// withBusyGroup runs a test on a healthy group, whose leader is the first node. Every node gets writes all the time.
func withBusyGroup(t *testing.T, size int, store string, test func(t *testing.T, c *harness.Cluster, g harness.Group)) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", size)
		for _, n := range g {
			n.Config.Raft.Log = store
			n.Config.Raft.ElectionTimeout = time.Second
		}
		g.Start()
		g.AwaitReady()
		leader := g.AwaitLeader()
		defer keepWriting(g, "load")()
		test(t, c, append(harness.Group{leader}, g.Without(leader)...))
	})
}

func keepWriting(g harness.Group, key string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for _, n := range g {
		writers.Go(func() {
			for ; ctx.Err() == nil; during(200 * time.Millisecond) {
				_, _ = n.Do("INCR", key)
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

func decides(n *node, key string) func() bool {
	return func() bool {
		_, err := n.Do("INCR", key)
		return err == nil
	}
}

func countHandovers(g harness.Group) (count int) {
	for _, n := range g {
		count += strings.Count(n.Log(), "the disk of this leader is too slow")
	}
	return count
}

func adminText(n *node, path string) string {
	w := httptest.NewRecorder()
	n.Server().AdminHandler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	return w.Body.String()
}

func TestALeaderWithTheOnlySlowDiskHandsOver(t *testing.T) {
	for _, ms := range []time.Duration{500, 700, 990, 1300} {
		t.Run(fmt.Sprint(int(ms), "ms"), func(t *testing.T) {
			eachLogStore(t, func(t *testing.T, store string) {
				withBusyGroup(t, 3, store, func(t *testing.T, _ *harness.Cluster, g harness.Group) {
					g[0].Disk.SetSyncTime(ms * time.Millisecond)
					// Four seconds of late commits, the commit that ends after them, and pauses of the load.
					during(4*time.Second + ms*time.Millisecond + 500*time.Millisecond)
					if raftInfo(g[0])["state"] == "leader" {
						t.Fatal("the leader has not handed over yet")
					}
					g[1].Must("INCR", "k")
					term := raftInfo(g[1])["term"]
					during(20 * time.Second)
					if now := raftInfo(g[1])["term"]; now != term || countHandovers(g) != 1 {
						t.Errorf("%d handovers, and the term has gone from %s to %s", countHandovers(g), term, now)
					}
					g[0].Must("INCR", "k")
				})
			})
		})
	}
}

// With a bbolt log, the two syncs of a commit add up, so neither needs to outlast the decision timeout.
func TestALeaderHandsOverIfItsSerialSyncMakesCommitsLate(t *testing.T) {
	withBusyGroup(t, 3, "bolt", func(t *testing.T, _ *harness.Cluster, g harness.Group) {
		for i, ms := range []time.Duration{400, 200, 200} {
			g[i].Disk.SetSyncTime(ms * time.Millisecond)
		}
		during(10 * time.Second)
		if countHandovers(g) != 1 || !decides(g[1], "k")() {
			t.Errorf("%d handovers: %s", countHandovers(g), statusText(g[1]))
		}
	})
}

func TestASlowFollowerIsNotTheSuccessor(t *testing.T) {
	for slow := 1; slow < 5; slow++ {
		withBusyGroup(t, 5, "wal", func(t *testing.T, _ *harness.Cluster, g harness.Group) {
			g[0].Disk.SetSyncTime(slowSync)
			g[slow].Disk.SetSyncTime(600 * time.Millisecond) // has every entry as soon as the leader has
			if next := g.AwaitLeader(g[0]); next == g[slow] || countHandovers(g) != 1 {
				t.Errorf("%s leads after %d handovers", next.Name, countHandovers(g))
			}
		})
	}
}

func TestATransferAvoidsASlowFollower(t *testing.T) {
	for slow := 1; slow < 3; slow++ {
		harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
			g := c.AddGroup("n", 3)
			g.Start()
			g.AwaitReady()
			leader := g.AwaitLeader()
			avoided := g.Without(leader)[slow-1]
			avoided.Disk.SetSyncTime(slowSync)
			leader.Must("INCR", "k")
			during(3 * time.Second)
			leader.Must("RAFT", "TRANSFER")
			if g.AwaitLeader(leader) == avoided {
				t.Errorf("%s leads", avoided.Name)
			}
		})
	}
}

func TestNoLeaderHandsOverUnlessThatHelps(t *testing.T) {
	slowDown := func(sync time.Duration, nodes ...*node) {
		for _, n := range nodes {
			n.Disk.SetSyncTime(sync)
		}
	}
	for name, x := range map[string]struct {
		store  string
		inject func(c *harness.Cluster, g harness.Group)
	}{
		"two slow disks":     {"wal", func(_ *harness.Cluster, g harness.Group) { slowDown(slowSync, g[:2]...) }},
		"three slow disks":   {"wal", func(_ *harness.Cluster, g harness.Group) { slowDown(slowSync, g...) }},
		"three serial syncs": {"bolt", func(_ *harness.Cluster, g harness.Group) { slowDown(300*time.Millisecond, g...) }},
		"a dead follower": {"wal", func(_ *harness.Cluster, g harness.Group) {
			g[2].Kill()
			slowDown(slowSync, g[0])
		}},
		"a silent follower": {"wal", func(c *harness.Cluster, g harness.Group) {
			c.SetFault(g[0].Name, g[2].Name, testnet.Fault{Drop: true})
			slowDown(slowSync, g[0])
		}},
		"long round trips": {"wal", func(c *harness.Cluster, g harness.Group) {
			slowDown(400*time.Millisecond, g[1:]...)
			for _, follower := range g[1:] {
				c.SetFault(follower.Name, g[0].Name, testnet.Fault{Delay: 150 * time.Millisecond})
			}
		}},
		"three seconds of slow syncs": {"wal", func(_ *harness.Cluster, g harness.Group) {
			slowDown(slowSync, g[0])
			time.AfterFunc(3*time.Second, func() { slowDown(0, g[0]) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withBusyGroup(t, 3, x.store, func(t *testing.T, c *harness.Cluster, g harness.Group) {
				x.inject(c, g)
				if decides(g[0], "k")() {
					t.Error("the fault makes no commit late")
				}
				during(40 * time.Second)
				if count := countHandovers(g); count != 0 {
					t.Errorf("%d handovers", count)
				}
			})
		})
	}
}

func TestAShardsSlowLeaderHandsOverAndIsNamed(t *testing.T) {
	inDeployment(t, []int{1, 3}, false, func(t *testing.T, d *deployment, first harness.Group) {
		shard := d.shards[1]
		slow := shard.AwaitLeader()
		for _, key := range []string{"a", "b"} { // one in each half of the slots
			defer keepWriting(first, key)()
		}
		slow.Disk.SetSyncTime(slowSync)
		bothDecide := func() bool { return decides(first[0], "a")() && decides(first[0], "b")() }
		if !within(10*time.Second, bothDecide) || countHandovers(shard) != 1 {
			t.Fatalf("%d handovers: %s", countHandovers(shard), statusText(first[0]))
		}
		slow.Disk.SetSyncTime(10 * time.Second)
		want := "Node " + slow.Name + " of shard 2 is waiting for its disk"
		if !within(8*time.Second, func() bool { return strings.Contains(statusText(first[0]), want) }) {
			t.Errorf("the status is %q", statusText(first[0]))
		}
	})
}

// checkDiagnosis checks that for some seconds every node names a node's wait, and does not blame the network.
func checkDiagnosis(t *testing.T, g harness.Group, waiting *node, wait string) {
	t.Helper()
	for range 8 {
		for _, n := range g {
			text := statusText(n) + adminText(n, "/readyz")
			named := strings.Contains(text, waiting.Name+" is "+wait)
			for _, wrong := range []string{"cannot reach", "may not be alive", "unreachable", "--raft-advertise", "catching up"} {
				if !named || strings.Contains(text, wrong) {
					t.Fatalf("%s is %s, but %s says %q", waiting.Name, wait, n.Name, text)
				}
			}
			if page := adminText(n, "/api/status"); !strings.Contains(page, `"wait":"`+wait) {
				t.Fatalf("the admin UI of %s gets %s", n.Name, page)
			}
		}
		if probe := adminText(waiting, "/readyz"); !strings.Contains(probe, wait) {
			t.Fatalf("/readyz says %q", probe)
		}
		during(500 * time.Millisecond)
	}
}

func TestAHungDiskIsNamedOnEveryNode(t *testing.T) {
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			eachLogStore(t, func(t *testing.T, store string) {
				withBusyGroup(t, 3, store, func(t *testing.T, c *harness.Cluster, g harness.Group) {
					hung := g[i]
					hung.Disk.SetSyncTime(15 * time.Second)
					during(3 * time.Second)
					if code := adminStatus(hung, "/readyz"); code != 503 {
						t.Errorf("/readyz responds with %d", code)
					}
					during(2 * time.Second)
					checkDiagnosis(t, g, hung, "waiting for its disk")
					if members := g[2].Must("INFO", "cluster"); !strings.Contains(fmt.Sprint(members), "alive=0") {
						t.Errorf("the hung node counts as alive: %s", members)
					}

					hung.Disk.SetSyncTime(0)
					c.Eventually("the wait ends", func() bool {
						return statusText(hung) == "" && !strings.Contains(adminText(g[2], "/api/status"), `"wait"`)
					})
				})
			})
		})
	}
}

func TestANodeThatDiesWhileItWaitsIsUnreachable(t *testing.T) {
	for name, end := range map[string]func(c *harness.Cluster, g harness.Group){
		"killed": func(_ *harness.Cluster, g harness.Group) { g[2].Kill() },
		"silent": func(c *harness.Cluster, g harness.Group) {
			c.SetFault(g[2].Name, g[0].Name, testnet.Fault{Drop: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBusyGroup(t, 3, "wal", func(t *testing.T, c *harness.Cluster, g harness.Group) {
				g[2].Disk.SetSyncTime(15 * time.Second)
				c.Eventually("the wait is named", func() bool { return strings.Contains(statusText(g[0]), "waiting for its disk") })
				end(c, g)
				during(2 * time.Second)
				if text := statusText(g[0]); !strings.Contains(text, "the leader cannot reach it") {
					t.Errorf("the status is %q", text)
				}
			})
		})
	}
}

func TestAWaitDoesNotHideADeadNode(t *testing.T) {
	withBusyGroup(t, 3, "wal", func(t *testing.T, _ *harness.Cluster, g harness.Group) {
		g[1].Disk.SetSyncTime(slowSync)
		g[2].Disk.SetSyncTime(slowSync)
		during(time.Second)
		g[0].Kill()
		during(2 * time.Second)
		named := 0
		for range 40 {
			text := raftInfo(g[1])["why_not_serving"]
			if strings.Contains(text, "waiting for its disk") {
				named++
				if !strings.Contains(text, g[0].Name+" does not respond") {
					t.Fatalf("the reason is %q", text)
				}
			}
			during(500 * time.Millisecond)
		}
		if named == 0 {
			t.Error("no reason names a wait")
		}
	})
}

func TestALeaderWhoseDiskIsSlowOnlyAtTimesHandsOverIfThatIsOften(t *testing.T) {
	for quickTime, want := range map[time.Duration]int{slowSync: 1, 3 * time.Second: 1, 7 * time.Second: 0} {
		withBusyGroup(t, 3, "wal", func(t *testing.T, _ *harness.Cluster, g harness.Group) {
			for range 10 {
				g[0].Disk.SetSyncTime(0)
				during(quickTime)
				g[0].Disk.SetSyncTime(slowSync)
				during(slowSync)
			}
			during(slowSync)
			if page := adminText(g[1], "/api/status"); !strings.Contains(page, `"wait":"waiting for its disk"`) || countHandovers(g) != want {
				t.Errorf("with quick syncs for %v: %d handovers, and the admin UI gets %s", quickTime, countHandovers(g), page)
			}
		})
	}
}

func TestASlowSnapshotIsNamedOnEveryNode(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 3)
		g.Start()
		g.AwaitReady()
		leader := g.AwaitLeader()
		follower := g.Without(leader)[0]
		follower.Stop()
		for i := range 300 { // more than the log keeps after a snapshot
			leader.Must("SET", fmt.Sprint("k", i%10), strings.Repeat("x", 100_000))
		}
		leader.Must("RAFT", "SNAPSHOT")
		c.SetFault(leader.Name, follower.Name, testnet.Fault{Bandwidth: 80_000})
		follower.Start()
		during(4 * time.Second)
		checkDiagnosis(t, g, follower, "installing a snapshot")
		c.Eventually("the wait ends", func() bool { return statusText(leader) == "" && statusText(follower) == "" })
	})
}
