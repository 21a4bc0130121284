//go:build unix

package cluster

import (
	"strconv"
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

func TestAStalledLogLosesNoAuditLine(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		n := c.Add("single")
		n.Start()
		n.Must("POLICY", "SET", "api", "100", "1/d")
		n.StallLog()
		// Each line has 30 keys of 200 bytes, so that a few hundred fill the queue.
		const lines = 800
		const flood = `local keys = {}
			for i = 1, 30 do keys[i] = "api:" .. string.rep("k", 200) end
			for i = 1, tonumber(ARGV[1]) do redis.call("DEL", unpack(keys)) end`
		timeOf(t, n, "EVAL", flood, "0", strconv.Itoa(lines))
		time.Sleep(time.Second)

		if _, err := n.Do("EVAL", flood, "0", "1"); err == nil || !strings.Contains(err.Error(), "log is stalled") {
			t.Errorf("a script makes a change that cannot be audited: %v", err)
		}
		if took := timeOf(t, n, "EVAL", "return redis.call('DEL', 'other')", "0") + timeOf(t, n, "LIMIT", "api", "k"); took > atOnce {
			t.Errorf("requests without an audit line take %v", took)
		}
		time.AfterFunc(5*time.Second, n.ReadLog)
		if took := timeOf(t, n, "UNBAN", "api:k"); took < 5*time.Second {
			t.Errorf("an audited command waits %v for a full log", took)
		}
		if log := n.Log(); strings.Count(log, "via=script") != lines || !strings.Contains(log, "UNBAN") {
			t.Errorf("%d audit lines of the script\n%s", strings.Count(log, "via=script"), n.LogTail())
		}
	})
}
