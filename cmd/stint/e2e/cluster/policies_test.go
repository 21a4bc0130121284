//go:build unix

package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// TestPoliciesSayWhatHoldsWithoutAMajority asks the last of three nodes.
func TestPoliciesSayWhatHoldsWithoutAMajority(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		c.clock(contract.Begin)
		for _, mode := range []string{"error", "open", "closed", "local"} {
			c.must("POLICY", "SET", mode, "token-bucket", "9", "1/h", "FAIL", mode)
		}
		c.must("POLICY", "SET", "jobs", "concurrency", "9", "1h", "FAIL", "local")
		c.must("LIMIT", "local", "used", "6")
		last := c.nodes.Without(c.nodes.AwaitLeader())[0]
		c.converged()
		for _, n := range c.nodes.Without(last) {
			n.Kill()
		}
		// Until then it may send a command to the leader that is gone, and whether that was
		// applied is not known.
		c.Eventually("the last node knows that there is no leader", func() bool { return raftInfo(last)["serving"] == "0" })
		for _, q := range []struct{ line, want string }{
			{"LIMIT open k 99", "[1 9 0 0 0 open]"},
			{"LIMIT closed k", "[0 9 0 1000 0 closed]"},
			{"LIMIT local k 3", "[1 3 0 0 32400000 local]"},
			{"LIMIT local k", "[0 3 0 10"}, // its own clock runs,
			{"LIMIT local used 2", "[0 3 1 10800000 21600000 local]"},
			{"LIMIT jobs k 4 ID a", "[0 3 3 1000 0 local nil]"},
			{"LIMIT jobs k 3 ID a", "[1 3 0 0 3600000 local a]"},
			{"LIMITALL open a 1 open b 1", "[1 -1 0 [[open 1 9 0 0 0 open] [open 1 9 0 0 0 open]]]"},
			{"LIMITALL open a 1 closed b 1", "[0 1 1000 [[open 1 9 0 0 0 open] [closed 0 9 0 1000 0 closed]]]"},
			{"LIMITALL error a 1 closed b 1", "[0 1 1000 [[error 1 9 0 0 0 error] [closed 0 9 0 1000 0 closed]]]"},
		} {
			if got := contract.Text(c.reply(last, strings.Fields(q.line)...)); !strings.HasPrefix(got, q.want) {
				t.Errorf("%s: %s, want %s", q.line, got, q.want)
			}
		}
		for key, want := range map[string]string{
			"closed:k": "refused 1 reason closed wait_ms 1000 cost 0]", "local:k": "refused 1 reason local wait_ms 10", "open:k": " [] [(",
		} {
			if got := contract.Text(c.reply(last, "REFUSALS", key)); !strings.Contains(got, want) || strings.Count(got, " is missing: the node cannot be reached)") != 2 {
				t.Errorf("REFUSALS %s: %s, want %s and two missing nodes", key, got, want)
			}
		}
		for _, line := range []string{"LIMIT error k", "LIMITALL open a 1 error b 1", "LIMIT token-bucket:9:1 k", "POLICY GET open", "RELEASE jobs:k a"} {
			if got := contract.Text(c.reply(last, strings.Fields(line)...)); !strings.HasPrefix(got, "-CLUSTERDOWN ") {
				t.Errorf("%s: %s, want CLUSTERDOWN", line, got)
			}
		}
		if log := last.Log(); !strings.Contains(log, "answered by its own failure mode") || !strings.Contains(log, "policy=open") {
			t.Errorf("the log does not say that a limit does not hold:\n%s", last.LogTail())
		}
		c.repair()
		c.ready()
		c.Eventually("what was decided before the outage counts again, and nothing else", func() bool {
			return contract.Text(c.reply(last, "LIMIT", "local", "used", "0")) == "[1 9 3 0 21600000 ok]"
		})
		c.converged()
	})
}

// TestTheLeadersPoliciesFileCounts changes the file of all nodes, has them read it again,
// and then loses the leader.
func TestTheLeadersPoliciesFileCounts(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		dir := t.TempDir()
		file := filepath.Join(dir, "policies.yaml")
		write := func(text string) {
			t.Helper()
			if err := os.WriteFile(file+".new", []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(file+".new", file); err != nil {
				t.Fatal(err)
			}
		}
		write("policies:\n  api: {fixed-window: {limit: 5, period: 1h}}\n  old: {fixed-window: {limit: 5, period: 1h}}\n")
		c := b.startCluster(3, func(_ int, n *node) { n.Config.PoliciesFile = file })
		spec := func(n *node, name string) string {
			v, _ := c.reply(n, "POLICY", "GET", name).([]any)
			if len(v) == 0 {
				return ""
			}
			return contract.Text(v[len(v)-1])
		}
		everywhere := func(name, want string) {
			t.Helper()
			for _, n := range c.nodes {
				if got := spec(n, name); got != want {
					t.Errorf("node %s: %s is %q, want %q", n.Name, name, got, want)
				}
			}
		}
		everywhere("api", "fixed-window 5 1h")
		c.must("POLICY", "SET", "own", "fixed-window", "7", "1h")
		if got := contract.Text(c.reply(c.nodes[1], "POLICY", "SET", "api", "fixed-window", "7", "1h")); !strings.Contains(got, "policies file") {
			t.Errorf("POLICY SET of one from the file: %s", got)
		}

		hangUp := func() {
			for _, n := range c.nodes {
				n.Reload()
			}
		}
		write("policies:\n  api: {fixed-window: {limit: 6, period: 1h}}\n")
		hangUp()
		c.Eventually("the new file counts", func() bool { return spec(c.nodes[0], "api") == "fixed-window 6 1h" })
		everywhere("old", "fixed-window 5 1h")
		everywhere("own", "fixed-window 7 1h")

		write("policies:\n  api: {fixed-window: {limit: 0, period: 1h}}\n")
		hangUp()
		c.Eventually("all nodes say what is wrong", func() bool {
			return !slices.ContainsFunc(c.nodes, func(n *node) bool { return !strings.Contains(n.Log(), "policies.yaml:2:") })
		})
		everywhere("api", "fixed-window 6 1h")

		leader := c.nodes.AwaitLeader()
		leader.Kill()
		c.nodes.AwaitLeader(leader)
		c.ready()
		if got := spec(c.nodes.Without(leader)[0], "api"); got != "fixed-window 6 1h" {
			t.Errorf("under the next leader api is %q", got)
		}
	})
}
