//go:build integration && unix

package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// A caller that fails open takes an error for a pass, so a blocked client could get in with a long key.
func TestABlockedNetworkIsBlockedWithAnInvalidKey(t *testing.T) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		single, first, second := c.Add("single"), c.AddGroup("a", 2), c.AddGroup("b", 1)
		for _, n := range first {
			n.Config.Fail = embedded.FailOpen
		}
		single.Start()
		first.Start()
		second.Start()
		first.AddShard(second)
		c.Eventually("the slots have moved", func() bool {
			return harness.Fields(first[0].Must("SHARDS", "REBALANCE", "TOKEN", "t"))["done"] == int64(1)
		})
		sidecar := c.AddSidecar("sidecar", harness.Group{single})
		sidecar.Start()
		for _, n := range []*harness.Node{single, first[0]} {
			n.Must("POLICY", "SET", "api", "10", "1/h")
			n.Must("OVERRIDE", "SET", "api", "198.51.100.0/24", "BLOCK")
			n.Must("OVERRIDE", "SET", "api", "203.0.113.9", "BLOCK")
		}
		sidecar.Must("LIMIT", "api", "k", "PEEK")
		check := func(n *harness.Node) {
			t.Helper()
			for _, key := range []string{"", strings.Repeat("k", 4093), strings.Repeat("k", 4200), strings.Repeat("l", 4201), strings.Repeat("m", 70_000)} {
				for options, want := range map[string]string{
					"FROM 198.51.100.7":         "blocked",
					"2 FROM 203.0.113.9":        "blocked",
					"PEEK FROM 198.51.100.7":    "blocked",
					"FROM 192.0.2.1":            "ERR invalid key",
					"1 FORCE FROM 198.51.100.7": "ERR invalid key",
					"SHADOW FROM 198.51.100.7":  "ERR invalid key",
				} {
					reply, err := n.Do(append([]string{"LIMIT", "api", key}, strings.Fields(options)...)...)
					if got := fmt.Sprint(reply, err); !strings.Contains(got, want) {
						t.Errorf("%s, a key of %d bytes, %s: %.100s, want %s", n.Name, len(key), options, got, want)
					}
				}
			}
		}
		for _, n := range []*harness.Node{single, sidecar, first[0], first[1], second[0]} {
			check(n)
		}
		script := "return redis.call('LIMIT', 'api', string.rep('k', 4200), 'FROM', '198.51.100.7')"
		if got := fmt.Sprint(single.Do("EVAL", script, "0")); !strings.Contains(got, "blocked") {
			t.Errorf("in a script: %.100s", got)
		}
		for _, n := range []*harness.Node{single, first[0], second[0]} {
			if got := n.Must("DBSIZE"); got != int64(0) {
				t.Errorf("%s stores %v keys", n.Name, got)
			}
		}
		c.Isolate(first[0].Name, first[1].Name, second[0].Name)
		awaitImmediateMode(c, first[0])
		check(first[0])
	})
}
