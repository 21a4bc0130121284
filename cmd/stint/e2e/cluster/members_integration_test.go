//go:build integration && unix

package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	raftgroup "github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

// declaredGroup adds five nodes with members files, and starts the first so many.
func declaredGroup(c *harness.Cluster, size int, mode embedded.FailMode) (all harness.Group) {
	for i := range 5 {
		n := c.AddMember(fmt.Sprint("n", i), nil)
		n.Config.Raft.MembersFile, n.Config.Fail = n.Config.Dir+".members", mode
		all = append(all, n)
	}
	declare(c, all, all[:size].RaftAddrs())
	all[:size].Start()
	all[:size].AwaitServing()
	return all
}

// declare gives some nodes a members file.
func declare(c *harness.Cluster, to harness.Group, addrs []string) {
	for _, n := range to {
		path := n.Config.Raft.MembersFile
		if err := os.WriteFile(path+".new", []byte(strings.Join(addrs, "\n")+"\n"), 0o600); err != nil {
			c.T.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			c.T.Fatal(err)
		}
		n.Reload()
	}
}

// roles describes the members as a node sees them: the name of each, and a question mark if it does not vote.
func roles(n *node) string {
	var names []string
	for _, m := range health.Info(n.Info("INFO")).Nodes() {
		if m["role"] != "leader" && m["role"] != "voter" {
			m["node"] += "?"
		}
		names = append(names, m["node"])
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// within is testnet.Await for long waits in virtual time, where the polls would take most of the real time.
func within(d time.Duration, holds func() bool) bool {
	for end := time.Now().Add(d); !holds(); time.Sleep(500 * time.Millisecond) {
		if !time.Now().Before(end) {
			return false
		}
	}
	return true
}

func awaitRoles(c *harness.Cluster, n *node, want string) {
	c.T.Helper()
	if !within(testnet.Patience, func() bool { return roles(n) == want }) {
		c.T.Fatalf("the members are %s, want %s", roles(n), want)
	}
}

func keepsRoles(c *harness.Cluster, n *node, want string) {
	c.T.Helper()
	if within(15*time.Second, func() bool { return roles(n) != want }) {
		c.T.Fatalf("the members have become %s, want %s", roles(n), want)
	}
}

func resize(c *harness.Cluster, stay, leave harness.Group) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return raftgroup.Resize(ctx, raftgroup.ResizeConfig{
		Members: stay.RaftAddrs(), Join: leave.RaftAddrs(), Dial: c.Dialer(harness.Operator), Report: func(string) {},
	})
}

// takeUnits sends requests through some nodes until the returned function is called. Every request must be decided, once.
func takeUnits(c *harness.Cluster, through harness.Group) (stop func()) {
	const capacity = 50_000
	key := strings.Join(through.Names(), "")
	take := func(cost string) []string { return []string{"THROTTLE", key, fmt.Sprint(capacity), "1/d", cost} }
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	taken := make([]int64, len(through))
	for i, n := range through {
		clients.Go(func() {
			w := c.Conn(harness.Operator, n.Addr())
			defer w.Close()
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				if _, err := w.Do(time.Second, take("1")...); err != nil {
					c.T.Errorf("a request through %s: %v", n.Name, err)
					return
				}
				taken[i]++
			}
		})
	}
	c.T.Cleanup(func() { cancel(); clients.Wait() })
	return func() {
		c.T.Helper()
		cancel()
		clients.Wait()
		want := int64(capacity)
		for _, n := range taken {
			want -= n
		}
		if left := through[0].Must(take("0")...).([]any)[2]; left != want || want == capacity {
			c.T.Errorf("%v units are left, want %d", left, want)
		}
	}
}

func lead(g harness.Group, n *node) {
	if g.AwaitLeader() != n {
		n.Must("RAFT", "TRANSFER", n.Name)
		g.AwaitLeader(g.Without(n)...)
	}
	g.AwaitServing()
}

// As Helm does it: the hook runs, the last pods stop at once, and the others get the new file a minute later.
func TestAClusterShrinksAndGrowsWithoutAFailedRequest(t *testing.T) {
	for _, tc := range []struct {
		from, to           int
		demoted, remaining string
	}{
		{5, 3, "n0 n1 n2 n3? n4?", "n0 n1 n2"},
		{3, 1, "n0 n1? n2?", "n0"},
	} {
		t.Run(fmt.Sprint(tc.from, " to ", tc.to), func(t *testing.T) {
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				g := declaredGroup(c, tc.from, embedded.FailError)[:tc.from]
				stay, leave := g[:tc.to], g[tc.to:]
				lead(g, leave[1])
				before := roles(g[0])
				stop, stopLeaving := takeUnits(c, stay), takeUnits(c, g)
				if err := resize(c, stay, leave); err != nil {
					t.Fatal(err)
				}
				awaitRoles(c, g[0], tc.demoted)
				keepsRoles(c, g[0], tc.demoted)
				stopLeaving()

				// An upgrade that fails after the hook is rolled back.
				if err := resize(c, g, nil); err != nil {
					t.Fatal(err)
				}
				awaitRoles(c, g[0], before)

				for _, removed := range []bool{false, true} {
					if err := resize(c, stay, leave); err != nil {
						t.Fatal(err)
					}
					for _, n := range leave {
						n.Kill()
					}
					time.Sleep(5 * time.Second)
					if len(health.Judge(health.Info(g[0].Info("INFO")))) > 0 {
						t.Errorf("nodes that have left are a problem: %v", health.Judge(health.Info(g[0].Info("INFO"))))
					}
					if removed {
						declare(c, stay, stay.RaftAddrs())
						awaitRoles(c, g[0], tc.remaining)
					}
					leave.Start() // with their old directories, and all nodes in their files
					if removed {
						keepsRoles(c, g[0], tc.remaining)
						if code := adminStatus(leave[0], "/readyz?rollout"); code != 503 {
							t.Errorf("a node that the leader does not list: %d", code)
						}
						declare(c, stay, g.RaftAddrs())
					}
					awaitRoles(c, g[0], before)
					c.Eventually("it is ready", func() bool { return adminStatus(leave[0], "/readyz") == 200 && adminStatus(leave[1], "/readyz") == 200 })
				}
				stop()
			})
		})
	}
}

func TestFilesAloneResizeACluster(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 3, embedded.FailError)
		stop := takeUnits(c, g[:1])
		declare(c, g, g.RaftAddrs())
		g.Start()
		awaitRoles(c, g[0], "n0 n1 n2 n3 n4")
		lead(g, g[4])
		declare(c, g, g[:1].RaftAddrs())
		awaitRoles(c, g[0], "n0")
		declare(c, g, g[:3].RaftAddrs())
		awaitRoles(c, g[0], "n0 n1 n2")
		stop()
	})
}

func TestAVoterStaysUnlessAMajorityDeclaresItsDeparture(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		all := declaredGroup(c, 3, embedded.FailError)
		g, whole := all[:3], "n0 n1 n2"
		lead(g, g[0])

		declare(c, g[:2], g[:2].RaftAddrs())
		keepsRoles(c, g[0], whole) // it runs, and lists itself
		declare(c, g, g.RaftAddrs())
		g[2].Kill()
		keepsRoles(c, g[0], whole) // it is merely down
		declare(c, g[:1], g[:2].RaftAddrs())
		keepsRoles(c, g[0], whole) // only the leader omits it

		replaced := append(g[:2].RaftAddrs(), all[3:4].RaftAddrs()...)
		declare(c, all, replaced)
		keepsRoles(c, g[0], whole) // its successor has not joined, as if the address were misspelled
		all[3].Start()
		awaitRoles(c, g[0], "n0 n1 n2 n3?")
		awaitRoles(c, g[0], "n0 n1 n3")
	})
}

func TestALastingDifferenceFromTheListIsAProblem(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		all := declaredGroup(c, 1, embedded.FailError)
		problems := func() string { return fmt.Sprint(health.Judge(health.Info(all[0].Info("INFO")))) }
		declare(c, all, all[:2].RaftAddrs())
		time.Sleep(4 * time.Minute)
		if problems() != "[]" {
			t.Errorf("while files may still be on their way: %s", problems())
		}
		time.Sleep(time.Minute + time.Second)
		if !strings.Contains(problems(), all[1:].RaftAddrs()[0]+" is listed, but is not a member") {
			t.Errorf("later: %s", problems())
		}
		all[1].Start()
		c.Eventually("the problem ends", func() bool { return problems() == "[]" })
	})
}

func TestOnlyAMemberStartsWithABadMembersFile(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		all := declaredGroup(c, 3, embedded.FailError)
		all[2].Stop()
		declare(c, all, []string{"no address"})
		all[2].Start()
		all[:3].AwaitServing()
		for _, n := range all[1:3] {
			c.Eventually("the file is reported", func() bool { return n.Info("INFO")["reload_failing"] == "members" })
		}
		keepsRoles(c, all[0], "n0 n1 n2")
		if err := all[3].TryStart(); err == nil || !strings.Contains(err.Error(), `line 1: "no" is not an address`) {
			t.Errorf("an empty node: %v", err)
		}
	})
}

func TestResizeRefusesWhatWouldCostTheQuorum(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 3, embedded.FailError)[:3]
		refuses := func(want string) {
			t.Helper()
			if err := resize(c, g[:1], g[1:2]); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
			if err := resize(c, g, nil); err != nil {
				t.Errorf("without a departure: %v", err)
			}
		}
		g[0].Kill()
		g[1:].AwaitServing()
		refuses("only 0 of the 1 remaining voters respond")
		keepsRoles(c, g[1], "n0 n1 n2")
		g[2].Kill()
		c.Eventually("the leader is gone", func() bool { return g[1].Info("RAFT", "INFO")["leader_id"] == "" })
		refuses("the cluster has no leader")
		g[1].Kill()
		refuses("no node of the cluster responds")
	})
}
