//go:build integration && unix

package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

func statusText(n *node) (text string) {
	for _, p := range health.Judge(health.Info(n.Info("INFO"))) {
		text += p.Title + ": " + p.Text + "\n"
	}
	return text
}

func TestAFollowerThatCannotCallItsLeaderIsNotReady(t *testing.T) {
	for _, mode := range []embedded.FailMode{embedded.FailError, embedded.FailOpen} {
		t.Run(string(mode), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := declaredGroup(c, 3, mode)[:3]
				leader := g.AwaitLeader()
				followers := g.Without(leader)
				allReady := func() bool {
					return adminStatus(followers[0], "/readyz") == 200 && adminStatus(followers[1], "/readyz") == 200
				}
				c.Eventually("all are ready", func() bool { return allReady() && statusText(leader) == "" })
				term, addr := raftInfo(leader)["term"], raftInfo(leader)["leader_raft_addr"]
				for _, n := range followers {
					// A firewall drops the packets to the leader's port. Without acknowledgements, TCP stalls both ways.
					c.SetFault(n.Name, leader.Name, testnet.Fault{NoDials: true})
					c.Network().Silence(n.Name, leader.Name, func(int) bool { return true })
				}

				for _, wait := range []time.Duration{5 * time.Second, time.Minute} {
					during(wait)
					for _, n := range followers {
						if code, text := adminStatus(n, "/readyz"), statusText(n); code != 503 || !strings.Contains(text, addr) {
							t.Errorf("%s: /readyz is %d, and its status %q", n.Name, code, text)
						}
						if passes := adminStatus(n, "/readyz?serving") == 200; passes != (mode == embedded.FailOpen) {
							t.Errorf("%s: /readyz?serving passes: %v", n.Name, passes)
						}
						begun := time.Now()
						_, err := n.Do("INCR", "count")
						if harness.OutcomeOf(err) != harness.NotApplied || !strings.Contains(err.Error(), addr) || time.Since(begun) > time.Millisecond {
							t.Errorf("%s: %v after %v", n.Name, err, time.Since(begun))
						}
						if text := statusText(leader); !strings.Contains(text, n.Name+" cannot call the leader") || !strings.Contains(text, "RAFT TRANSFER") {
							t.Errorf("the leader's status is %q", text)
						}
					}
				}
				if now := raftInfo(leader)["term"]; now != term {
					t.Errorf("the term has risen from %s to %s", term, now)
				}

				leader.Must("RAFT", "TRANSFER")
				if !within(2*time.Second, allReady) {
					t.Errorf("after the transfer: %s%s", statusText(followers[0]), statusText(followers[1]))
				}
				for _, n := range followers {
					n.Must("INCR", "count")
				}
				c.Eventually("the former leader names its cause", func() bool { return strings.Contains(statusText(leader), "has not reached this node") })
			})
		})
	}
}

func TestATransferAvoidsAFollowerThatCannotCall(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 3, embedded.FailError)[:3]
		for i := range 8 {
			leader := g.AwaitLeader()
			c.Eventually("all are healthy", func() bool { return statusText(leader) == "" })
			blocked := g.Without(leader)[i%2]
			c.SetFault(blocked.Name, leader.Name, testnet.Fault{NoDials: true})
			c.Network().Silence(blocked.Name, leader.Name, func(int) bool { return true })
			c.Eventually("the follower names the cause", func() bool { return strings.Contains(statusText(blocked), "cannot call its leader") })
			leader.Must("RAFT", "TRANSFER")
			if g.AwaitLeader(leader) == blocked {
				t.Fatalf("%s leads, and cannot replicate to %s", blocked.Name, leader.Name)
			}
			c.Heal()
		}
	})
}

func TestNoRestartOrFailoverLooksLikeAFollowerThatCannotCall(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 3, embedded.FailError)[:3]
		watch := func() {
			within(5*time.Second, func() bool {
				for _, n := range g {
					if n.Running() && strings.Contains(statusText(n), "cannot call") {
						t.Fatalf("%s: %s", n.Name, statusText(n))
					}
				}
				return false
			})
		}
		for _, n := range g {
			n.Kill()
			watch()
			n.Start()
			watch()
		}
	})
}

func TestALeaderWhoseCommitsAllComeTooLateSaysSo(t *testing.T) {
	for cure, x := range map[string]struct {
		recovers int // 0 for the leader, 1 for the follower
		within   time.Duration
	}{
		"the leader's disk recovers":                         {0, 5 * time.Second},
		"the follower's recovers, and the leader hands over": {1, 10 * time.Second},
	} {
		t.Run(cure, func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := declaredGroup(c, 3, embedded.FailError)[:3]
				leader := g.AwaitLeader()
				allRespond := func(code int) func() bool {
					return func() bool {
						return !slices.ContainsFunc(g, func(n *node) bool { return adminStatus(n, "/readyz") != code })
					}
				}
				c.Eventually("all are ready", allRespond(200))
				follower := g.Without(leader)[0]
				leader.Disk.SetSyncTime(slowSync)
				follower.Disk.SetSyncTime(slowSync) // or the leader would hand over
				for i := range 3 {
					if !allRespond(200)() {
						t.Errorf("a node is unready after %d late commits", i)
					}
					if _, err := leader.Do("INCR", "count"); err == nil {
						t.Fatal("a late commit decides")
					}
					during(time.Second)
				}
				if within(time.Minute, func() bool { return !allRespond(503)() }) {
					t.Error("a node is ready while no request comes")
				}
				for _, n := range g {
					if text := statusText(n); !strings.Contains(text, "commits take longer than --decision-timeout") {
						t.Errorf("%s: %q", n.Name, text)
					}
				}
				[]*node{leader, follower}[x.recovers].Disk.SetSyncTime(0)
				if !within(x.within, allRespond(200)) {
					t.Errorf("a node is still unready: %s", statusText(leader))
				}
			})
		})
	}
}
