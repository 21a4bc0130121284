//go:build unix && integration

package cluster

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestAnOperatorNeedsNotTheLeader finds, explains and lets go a customer through a follower, also when the node that
// has refused him is gone.
func TestAnOperatorNeedsNotTheLeader(t *testing.T) {
	t.Parallel()
	c := processes(t).startCluster(3, nil)
	c.clock(contract.Begin)
	c.must("POLICY", "SET", "api", "5", "5/h", "BAN", "3", "1m", "2h")
	for range 9 {
		c.must("LIMIT", "api", "acme-corp", "5")
	}
	leader := c.nodes.AwaitLeader()
	follower := c.nodes.Without(leader)[0]
	run := func(args ...string) (code int, out string) {
		code, stdout, stderr := harness.Run(t, harness.Command{Args: append(args, "--addr", follower.Addr())})
		return code, stdout + stderr
	}
	says := func(code int, want string, args ...string) {
		t.Helper()
		if got, out := run(args...); got != code || !strings.Contains(out, want) {
			t.Errorf("stint %q: exit code %d, want %d and %q in\n%s", args, got, code, want, out)
		}
	}
	says(1, "Denied 3 times within a minute, so policy api banned it for 2 hours. It has sent at least ", "why", "cme")
	says(0, "api:acme-corp  ", "top")
	says(0, "api:acme-corp passes now. Nothing is used: all 5 are left.", "unblock", "acme-corp")
	says(0, "api:acme-corp now has an override: a burst of 50, then 50 an hour, until ", "override", "acme-corp", "x10", "--for", "12h")

	leader.Kill()
	c.nodes.AwaitLeader(leader)
	c.ready()
	says(0, "("+leader.Name+" is missing: ", "why", "acme-corp")

	// Alone, a node can only say what is wrong.
	for _, n := range c.nodes {
		if n != follower {
			n.Kill()
		}
	}
	c.Eventually("the node knows that it is alone", func() bool {
		code, out := run("why", "acme-corp")
		return code == 2 && strings.HasPrefix(out, "stint: CLUSTERDOWN ") && strings.HasSuffix(out, "; stint status shows the nodes of the cluster\n")
	})
}
