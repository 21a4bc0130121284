//go:build integration && unix

package cluster

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestALimitThatEnvoySendsLiftsNoBlock(t *testing.T) {
	// Each returns the node that Envoy asks, and the one that the operator does.
	for name, start := range map[string]func(*testbed) (front, server *node){
		"a follower": func(b *testbed) (front, server *node) {
			g := b.AddGroup("n", 3)
			for _, n := range g {
				n.Config.HTTPAddr = b.Addr()
			}
			g.Start()
			server = g.AwaitLeader()
			g.AwaitServing()
			return g.Without(server)[0], server
		},
		"shards": func(b *testbed) (front, server *node) {
			s := b.startShards([]int{1, 1}, func(_ int, n *node) { n.Config.HTTPAddr = b.Addr() })
			s.finish(s.nodes[0], rebalance)
			return s.nodes[1], s.nodes[0]
		},
		"a sidecar": func(b *testbed) (front, server *node) {
			server = b.started("n", nil)
			front = b.AddSidecar("sidecar", harness.Group{server})
			front.Config.HTTPAddr = b.Addr()
			front.Config.Fail = "open"
			front.Start()
			return front, server
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				front, server := start(b)
				m := b.envoyMigration(server)
				gateway := envoyMigration{b.migration(server.Addr(), front)}
				b.Eventually("the rules have arrived", func() bool {
					return front.Info("INFO").Int("revision") == server.Info("INFO").Int("revision")
				})
				for i := range 8 { // so that some blocks are on another shard than the counter
					caller := fmt.Sprint("c", i)
					for key, policy := range map[string]string{"named": "api", "search": "@my_shop"} {
						m.want(0, "is denied", "block", policy+":my_shop,"+key+"="+caller)
						gateway.leavesOf500("YEAR", -1, key, caller)
						m.want(0, "passes now", "unblock", policy+":my_shop,"+key+"="+caller)
						gateway.leavesOf500("YEAR", 499, key, caller)
						server.Must("LIMIT", policy, "my_shop,"+key+"="+caller, "1000", "FORCE")
						gateway.leavesOf500("YEAR", 498, key, caller)
					}
				}
				m.want(0, "is denied", "block", "api:my_shop,named=last")
				gateway.leavesOf500("YEAR", -1, "named", "last")
				if name == "a sidecar" {
					server.Kill()
					gateway.leavesOf500("YEAR", -1, "named", "last")
				}
			})
		})
	}
}
