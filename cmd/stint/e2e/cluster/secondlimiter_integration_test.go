//go:build unix && integration

package cluster

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/health"
)

// secondLimiterAt returns that problem of a node, or "".
func secondLimiterAt(n *node) string {
	for _, p := range health.Judge(health.Info(n.Info("INFO"))) {
		if p.Name == "second_limiter" {
			return p.Text
		}
	}
	return ""
}

func awaitSecondLimiter(c *harness.Cluster, want string, nodes ...*node) {
	c.T.Helper()
	for _, n := range nodes {
		c.Eventually(n.Name+" reports "+want, func() bool { return strings.Contains(secondLimiterAt(n), want) })
	}
}

func awaitOneLimiter(c *harness.Cluster, nodes ...*node) {
	c.T.Helper()
	for _, n := range nodes {
		c.Eventually(n.Name+" reports no second limiter", func() bool { return secondLimiterAt(n) == "" })
	}
}

// replaceByStray empties a node, and starts it with a members file that lists only itself.
func replaceByStray(c *harness.Cluster, n *node) {
	n.Kill()
	n.Wipe()
	declare(c, harness.Group{n}, harness.Group{n}.RaftAddrs())
	n.Start()
}

// Only the stint command runs such a node as a single server.
func TestASingleServerAtAMembersAddressIsReported(t *testing.T) {
	t.Parallel()
	c := harness.DirectProcesses(t)
	g := declaredGroup(c, 3, embedded.FailOpen)[:3]
	leader := g.AwaitLeader()
	stray := g.Without(leader)[0]
	good := g.Without(stray)
	spend := []string{"LIMIT", "token-bucket:1:1/d", "spent"}
	leader.Must(spend...)
	checkStatus := func() {
		t.Helper()
		for _, n := range []*node{leader, stray} {
			code, text, _ := harness.Run(t, harness.Command{Args: []string{"status", "--addr", n.Addr()}})
			_, object, _ := harness.Run(t, harness.Command{Args: []string{"status", "--json", "--addr", n.Addr()}})
			var status render.Status
			err := json.Unmarshal([]byte(object), &status)
			named := slices.ContainsFunc(status.Problems, func(p render.Note) bool { return p.Name == "second_limiter" })
			if code != 1 || !strings.Contains(text, "There is a second limiter") || err != nil || !named {
				t.Errorf("stint status of %s: exit code %d, %v\n%s%+v", n.Name, code, err, text, status.Problems)
			}
		}
	}

	replaceByStray(c, stray)
	awaitSecondLimiter(c, stray.Config.Raft.Advertise+" runs as a single server", good...)
	awaitSecondLimiter(c, leader.Config.Raft.Advertise+" is in another cluster", stray)
	checkStatus()
	stray.Must("PING") // it has all of its own list

	declare(c, g, g.RaftAddrs())
	c.Eventually("the stray is excluded", func() bool { return stray.Info("INFO")["raft_excluded"] == "outvoted" })
	awaitSecondLimiter(c, "stop this node", stray)
	awaitSecondLimiter(c, "stop the node at "+stray.Config.Raft.Advertise, good...)
	checkStatus()
	if reply, err := stray.Do("LIMIT", "token-bucket:1:1/d", "other"); harness.OutcomeOf(err) != harness.NotApplied {
		t.Errorf("the stray decides: %v, %v", reply, err)
	}
	if _, err := leader.Do("RAFT", "SERVER", "ADD", stray.Name, stray.Config.Raft.Advertise); err == nil || !strings.Contains(err.Error(), "already has data") {
		t.Errorf("adding it with its state: %v", err)
	}

	stray.Kill()
	stray.Wipe()
	stray.Start()
	g.AwaitServing()
	awaitOneLimiter(c, g...)
	if reply := stray.Must(spend...); reply.([]any)[0] != int64(0) {
		t.Errorf("the cluster has lost its state: %v", reply)
	}
}

func TestAClusterOfOneAtAMembersAddressIsOutvoted(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := declaredGroup(c, 3, embedded.FailOpen)[:3]
		good, stray := g[:2], g[2]
		lead(g, g[0])
		checkReady := func(want int, nodes ...*node) {
			t.Helper()
			for _, n := range nodes {
				if got := adminStatus(n, "/readyz"); got != want {
					t.Errorf("/readyz of %s: %d, want %d", n.Name, got, want)
				}
			}
		}
		stray.Config.ClusterAddr = c.Addr()
		replaceByStray(c, stray)
		awaitSecondLimiter(c, "stop the node at "+stray.Config.Raft.Advertise, good...)
		awaitSecondLimiter(c, "disagree about the members", stray)
		stray.Must("SET", "own", "1")
		checkReady(200, g...)

		declare(c, g, g.RaftAddrs())
		checkExcluded(t, c, stray, "lacks a majority of the listed nodes")
		c.Isolate(stray.Name, g.Names()...)
		time.Sleep(10 * time.Second)
		checkReady(503, stray)
		checkReady(200, good...)

		c.Heal()
		declare(c, g[2:], g[2:].RaftAddrs())
		awaitSecondLimiter(c, "disagree about the members", stray)
		if got := stray.Must("GET", "own"); got != "1" {
			t.Errorf("with its former list, it has %v", got)
		}

		stray.Stop()
		stray.Wipe()
		declare(c, g, g.RaftAddrs())
		stray.Start()
		awaitRoles(c, g[0], "n0 n1 n2")
		awaitOneLimiter(c, g...)
	})
}

func TestAnUnlistedCallerTakesNoReadiness(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		all := declaredGroup(c, 1, embedded.FailError)
		good, strangers := all[0], all[2:]
		declare(c, all[:1], all[:2].RaftAddrs()) // it is growing, and so has no majority of its list
		declare(c, strangers, strangers.RaftAddrs())
		strangers.Start()
		strangers.AwaitServing()
		stop := takeUnits(c, all[:1])
		declare(c, strangers, all.Without(all[1]).RaftAddrs())
		awaitSecondLimiter(c, "disagree about the members", good)
		time.Sleep(3 * time.Second)
		if code := adminStatus(good, "/readyz"); code != 200 {
			t.Errorf("/readyz: %d", code)
		}
		stop()
		declare(c, strangers, strangers.RaftAddrs())
		awaitOneLimiter(c, all.Without(all[1])...)
	})
}
