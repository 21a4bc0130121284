//go:build unix

package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// atOnce allows for the simulated network.
const atOnce = 10 * time.Millisecond

// timeOf sends a command once, and returns how long its reply took. An error fails the test.
func timeOf(t *testing.T, n *harness.Node, command ...string) time.Duration {
	t.Helper()
	begun := time.Now()
	if _, err := n.Do(command...); err != nil {
		t.Fatalf("node %s: %.80q: %v", n.Name, command, err)
	}
	return time.Since(begun)
}

func TestStalledLogsStopNoDecisionElectionOrShutdown(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		g := c.AddGroup("n", 3)
		g.Start()
		leader := g.AwaitLeader()
		leader.Must("POLICY", "SET", "api", "100", "1/d")
		for _, n := range g {
			n.StallLog()
		}
		follower := g.Without(leader)[0]
		follower.Kill()
		time.Sleep(3 * time.Second)
		follower.Start()
		g.AwaitServing()
		for _, n := range g {
			// The leader writes the audit line of a script, between two entries of its Raft log.
			took := timeOf(t, n, "EVAL", "return redis.call('DEL', KEYS[1])", "1", "api:"+n.Name) + timeOf(t, n, "LIMIT", "api", "k")
			if took > atOnce {
				t.Errorf("two requests through %s take %v", n.Name, took)
			}
		}
		leader.ReadLog()
		if audited := strings.Count(leader.Log(), "via=script"); audited != len(g) {
			t.Errorf("the leader's log has %d audit lines of scripts:\n%s", audited, leader.LogTail())
		}

		leader.StallLog()
		begun := time.Now()
		leader.Stop()
		if took := time.Since(begun); took > 2*time.Second {
			t.Errorf("the stop takes %v", took)
		}
		timeOf(t, g.AwaitLeader(leader), "LIMIT", "api", "k")
	})
}

func TestASidecarDoesNotWaitForItsUpstreamsLog(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		up := c.Add("up")
		up.Start()
		up.Must("POLICY", "SET", "api", "100", "1/d")
		up.StallLog()
		conn := c.Conn(harness.Operator, up.Addr())
		defer conn.Close()
		conn.Do(time.Second, "CLIENT", "SETNAME", "stint-sidecar")
		begun := time.Now()
		_, err := conn.Do(time.Second, "ENFORCE", "open", "alone", "api", "k", "1", "", "", "", "")
		if took := time.Since(begun); err != nil || took > atOnce {
			t.Errorf("the reply takes %v: %v", took, err)
		}
		up.ReadLog()
		if !strings.Contains(up.Log(), `action="ENFORCE open`) {
			t.Errorf("no audit line:\n%s", up.LogTail())
		}
	})
}
