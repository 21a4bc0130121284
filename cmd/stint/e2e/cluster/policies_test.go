//go:build unix

package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// any sends each command to another node.
func (c *cluster) any() contract.Do {
	next := 0
	return func(args ...string) any {
		next++
		return c.nodes[next%len(c.nodes)].reply(args...)
	}
}

// reply is what the node answers, an error reply too.
func (n *node) reply(args ...string) any {
	n.t.Helper()
	v, err := n.ask(args...)
	var f failure
	if errors.As(err, &f) {
		return f
	}
	if err != nil {
		n.t.Fatalf("node %s, %q: %v", n.name, args, err)
	}
	return v
}

// TestEveryOptionHoldsOnThreeNodes asks another node for each step.
func TestEveryOptionHoldsOnThreeNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, mustProgram(t), nil)
	p := &contract.Place{Do: c.any(), Clock: c.clock}
	for _, s := range slices.Concat(contract.Algorithms(), contract.Policies, contract.LimitAll, contract.Leases) {
		t.Run(s.Name, func(t *testing.T) { p.Run(t, s) })
	}
	c.converged()
}

// TestPoliciesSayWhatHoldsWithoutAMajority asks the last of three nodes.
func TestPoliciesSayWhatHoldsWithoutAMajority(t *testing.T) {
	t.Parallel()
	c := startCluster(t, mustProgram(t), nil)
	c.clock(contract.Begin)
	for _, mode := range []string{"error", "open", "closed", "local"} {
		c.must("POLICY", "SET", mode, "token-bucket", "9", "1/h", "FAIL", mode)
	}
	c.must("POLICY", "SET", "jobs", "concurrency", "9", "1h", "FAIL", "local")
	c.must("LIMIT", "local", "used", "6")
	last := c.followers(c.mustLeader())[0]
	c.converged()
	for _, n := range c.followers(last) {
		n.kill()
	}
	// Until then it may send a command to the leader that is gone, and whether that was
	// applied is not known.
	eventually(t, patience, "the last node knows that there is no leader", func() bool { return last.info()["serving"] == "0" })
	for _, q := range []struct{ line, want string }{
		{"LIMIT open k 99", "[1 9 0 0 0 open]"},
		{"LIMIT closed k", "[0 9 0 1000 0 closed]"},
		{"LIMIT local k 3", "[1 3 0 0 32400000 local]"},
		{"LIMIT local k", "[0 3 0 10"}, // its own clock runs,
		{"LIMIT local used 2", "[0 3 1 10800000 21600000 local]"},
		{"LIMIT jobs k 4 ID a", "[0 3 3 1000 0 local nil]"},
		{"LIMIT jobs k 3 ID a", "[1 3 0 0 3600000 local a]"},
		{"LIMITALL open a 1 open b 1", "[1 -1 0 [[open 1 9 0 0 0 open] [open 1 9 0 0 0 open]]]"},
		{"LIMITALL open a 1 closed b 1", "[0 0 1000 [[open 0 9 0 1000 0 closed] [closed 0 9 0 1000 0 closed]]]"},
	} {
		if got := contract.Text(last.reply(strings.Fields(q.line)...)); !strings.HasPrefix(got, q.want) {
			t.Errorf("%s: %s, want %s", q.line, got, q.want)
		}
	}
	for key, want := range map[string]string{
		"closed:k": "refused 1 reason closed wait_ms 1000]", "local:k": "refused 1 reason local wait_ms 10", "open:k": " [] [(",
	} {
		if got := contract.Text(last.reply("REFUSALS", key)); !strings.Contains(got, want) || strings.Count(got, " is missing: it cannot be reached)") != 2 {
			t.Errorf("REFUSALS %s: %s, want %s and two missing nodes", key, got, want)
		}
	}
	for _, line := range []string{"LIMIT error k", "LIMITALL open a 1 error b 1", "LIMIT token-bucket:9:1 k", "POLICY GET open", "RELEASE jobs:k a"} {
		if got := contract.Text(last.reply(strings.Fields(line)...)); !strings.HasPrefix(got, "-CLUSTERDOWN ") {
			t.Errorf("%s: %s, want CLUSTERDOWN", line, got)
		}
	}
	if log := last.text(); !strings.Contains(log, "answered by its own failure mode") || !strings.Contains(log, "policy=open") {
		t.Errorf("the log does not say that a limit does not hold:\n%s", tail(log))
	}
	c.repair()
	c.ready()
	eventually(t, patience, "what was decided before the outage counts again, and nothing else", func() bool {
		return contract.Text(last.reply("LIMIT", "local", "used", "0")) == "[1 9 3 0 21600000 ok]"
	})
	c.converged()
}

// TestTheLeadersPoliciesFileCounts changes the file of all nodes, has them read it again,
// and then loses the leader.
func TestTheLeadersPoliciesFileCounts(t *testing.T) {
	t.Parallel()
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
	c := startCluster(t, mustProgram(t), func(_ int, n *node) { n.args = append(n.args, "--policies", file) })
	spec := func(n *node, name string) string {
		v, _ := n.reply("POLICY", "GET", name).([]any)
		if len(v) == 0 {
			return ""
		}
		return contract.Text(v[len(v)-1])
	}
	everywhere := func(name, want string) {
		t.Helper()
		for _, n := range c.nodes {
			if got := spec(n, name); n.runs() && got != want {
				t.Errorf("node %s: %s is %q, want %q", n.name, name, got, want)
			}
		}
	}
	everywhere("api", "fixed-window 5 1h")
	c.must("POLICY", "SET", "own", "fixed-window", "7", "1h")
	if got := contract.Text(c.nodes[1].reply("POLICY", "SET", "api", "fixed-window", "7", "1h")); !strings.Contains(got, "policies file") {
		t.Errorf("POLICY SET of one from the file: %s", got)
	}

	hangUp := func() {
		for _, n := range c.nodes {
			n.signal(syscall.SIGHUP)
		}
	}
	write("policies:\n  api: {fixed-window: {limit: 6, period: 1h}}\n")
	hangUp()
	eventually(t, patience, "the new file counts", func() bool { return spec(c.nodes[0], "api") == "fixed-window 6 1h" })
	everywhere("old", "")
	everywhere("own", "fixed-window 7 1h")

	write("policies:\n  api: {fixed-window: {limit: 0, period: 1h}}\n")
	hangUp()
	eventually(t, patience, "all nodes say what is wrong", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return !strings.Contains(n.text(), "policies.yaml:2:") })
	})
	everywhere("api", "fixed-window 6 1h")

	leader := c.mustLeader()
	leader.kill()
	c.mustLeader(leader)
	c.ready()
	if got := spec(c.followers(leader)[0], "api"); got != "fixed-window 6 1h" {
		t.Errorf("under the next leader api is %q", got)
	}
}

// TestOverridesOutliveNodes makes 100,000 exceptions. They have to be there under the next leader, after
// a restart from a snapshot, and on a node that gets all it has from the others.
func TestOverridesOutliveNodes(t *testing.T) {
	t.Parallel()
	// With the race detector, a walk over that many takes about as long as the default timeout.
	c := startCluster(t, mustProgram(t), func(_ int, n *node) { n.args = append(n.args, "--decision-timeout", "5s") })
	c.clock(contract.Begin)
	c.must("POLICY", "SET", "api", "fixed-window", "5", "1h")
	const each = "for i = ARGV[2] + 1, ARGV[2] + 250 do redis.call('OVERRIDE', 'SET', 'api', ARGV[1] .. i, 'BLOCK') end"
	for i := range 400 { // a cluster stops scripts that take long
		c.must("EVAL", each, "0", strconv.Itoa(i/20)+":", strconv.Itoa(i%20*250))
	}
	c.must("OVERRIDE", "SET", "api", "vip", "50", "1h", "FOR", "1d")
	check := func(when string) {
		t.Helper()
		c.ready()
		for _, n := range c.nodes {
			for line, want := range map[string]string{
				"LIMIT api vip 50 PEEK":              "[1 50 50 0 0 ok]",
				"LIMIT api 19:5000 PEEK":             "[0 5 0 -1 -1 blocked]",
				"LIMIT api 20:1 PEEK":                "[1 5 5 0 0 ok]",
				"OVERRIDE LIST api MATCH 1[12]:4999": "[[key 11:4999 override BLOCK override_ms -1 note ] [key 12:4999 override BLOCK override_ms -1 note ]]",
			} {
				// A list of that length may take longer than the leader waits for a majority. It only
				// reads, so it can be asked for again.
				got := ""
				await(patience, func() bool {
					got = contract.Text(n.reply(strings.Fields(line)...))
					return !strings.HasPrefix(got, "-INDETERMINATE") && !strings.HasPrefix(got, "-CLUSTERDOWN")
				})
				if got != want {
					t.Errorf("%s, node %s, %s: %s, want %s", when, n.name, line, got, want)
				}
			}
		}
		c.converged()
	}
	leader := c.mustLeader()
	leader.kill()
	c.mustLeader(leader)
	c.repair()
	check("under the next leader")
	for _, n := range c.nodes {
		if _, err := n.ask("RAFT", "SNAPSHOT"); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.nodes {
		n.kill()
	}
	c.repair()
	check("after a restart")
	c.must("POLICY", "DEL", "api")
	c.must("POLICY", "SET", "api", "fixed-window", "5", "1h")
	c.ready()
	if got := contract.Text(c.nodes[1].reply("OVERRIDE", "LIST", "api")); got != "[]" {
		t.Errorf("the policy is new, and has overrides: %.200s", got)
	}
	c.converged()
}
