//go:build unix && integration && !race

package cluster

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// TestOverridesOutliveNodes makes 100,000 exceptions. They have to be there under the next leader, after
// a restart from a snapshot, and on a node that gets all it has from the others.
func TestOverridesOutliveNodes(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		c.clock(contract.Begin)
		c.must("POLICY", "SET", "api", "fixed-window", "5", "1h")
		const each = "for i = ARGV[2] + 1, ARGV[2] + 250 do redis.call('OVERRIDE', 'SET', 'api', ARGV[1] .. i, 'BLOCK') end"
		leader := c.nodes.AwaitLeader()
		for i := range 400 { // a cluster stops scripts that take long
			leader.Must("EVAL", each, "0", strconv.Itoa(i/20)+":", strconv.Itoa(i%20*250))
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
					if got := contract.Text(c.reply(n, strings.Fields(line)...)); got != want {
						t.Errorf("%s, node %s, %s: %s, want %s", when, n.Name, line, got, want)
					}
				}
			}
			c.converged()
		}
		leader.Kill()
		c.nodes.AwaitLeader(leader)
		c.repair()
		check("under the next leader")
		for _, n := range c.nodes {
			if _, err := n.Do("RAFT", "SNAPSHOT"); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			n.Kill()
		}
		c.repair()
		check("after a restart")
		c.must("POLICY", "DEL", "api")
		c.must("POLICY", "SET", "api", "fixed-window", "5", "1h")
		c.ready()
		if got := contract.Text(c.reply(c.nodes[1], "OVERRIDE", "LIST", "api")); got != "[]" {
			t.Errorf("the policy is new, and has overrides: %.200s", got)
		}
		c.converged()
	})
}
