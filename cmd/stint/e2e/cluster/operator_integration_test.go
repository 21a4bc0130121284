//go:build unix && integration

package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// TestAnOperatorNeedsNotTheLeader finds, explains and unblocks a customer through a follower, also when the node that
// denied the customer is gone. The test needs virtual time: only the leader has counted the denials, and a follower
// leaves out a node for five seconds once that node has taken half a second to reply.
func TestAnOperatorNeedsNotTheLeader(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		c.clock(contract.Begin)
		c.must("POLICY", "SET", "api", "5", "5/h", "BAN", "3", "1m", "2h")
		for range 9 {
			c.must("LIMIT", "api", "acme-corp", "5")
		}
		leader := c.nodes.AwaitLeader()
		follower := c.nodes.Without(leader)[0]
		sh := b.shell(follower)
		sh.want(1, "Denied 3 times within a minute, so policy api banned it for 2 hours. It has sent at least ", "why", "cme")
		sh.want(0, "api:acme-corp  ", "top")
		sh.want(0, "api:acme-corp passes now. Nothing is used: all 5 are left.", "unblock", "acme-corp", "--reset")
		sh.want(0, "api:acme-corp now has an override: 10 times its limit, until ", "override", "acme-corp", "x10", "--for", "12h")

		leader.Kill()
		c.nodes.AwaitLeader(leader)
		c.ready()
		missing := "(" + leader.Name + " is missing: "
		sh.want(0, missing, "why", "acme-corp")

		// The old leader has made all denials, so the other nodes know of none.
		sh.want(0, missing, "top")
		sh.want(0, "The nodes that replied report no denials.", "top")
		sh.want(2, missing, "why", "nobody")
		sh.want(0, "other keys may match too "+missing, "why", "cme")
		at := time.Now().Format(time.RFC3339)
		sh.want(2, "not known. The nodes that replied have no denial on record.", "why", "acme-corp", "--at", at)
		sh.want(2, missing, "why", "acme-corp", "--at", at, "--json")

		// Alone, a node can only say what is wrong.
		for _, n := range c.nodes {
			if n != follower {
				n.Kill()
			}
		}
		c.Eventually("the node knows that it is alone", func() bool {
			code, stdout, stderr := sh.run("why", "acme-corp")
			out := stdout + stderr
			return code == 2 && strings.HasPrefix(out, "stint: CLUSTERDOWN ") && strings.HasSuffix(out, "; stint status shows the nodes of the cluster\n")
		})
	})
}
