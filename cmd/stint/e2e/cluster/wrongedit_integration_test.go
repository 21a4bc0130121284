//go:build integration && unix

package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestAQuotaIsStillSpentAfterAWrongFileIsRolledBack(t *testing.T) {
	// Each returns its nodes, and what happens to them while the wrong file is in force.
	for name, start := range map[string]func(*testbed) (nodes harness.Group, event func()){
		"a crash": func(b *testbed) (harness.Group, func()) {
			n := b.started("n", nil)
			return harness.Group{n}, func() {
				n.Kill()
				n.Start()
			}
		},
		"a failover": func(b *testbed) (harness.Group, func()) {
			g := b.AddGroup("n", 3)
			g.Start()
			g.AwaitServing()
			return g, func() {
				old := g.AwaitLeader()
				old.Kill()
				g.Without(old).AwaitServing()
				old.Start()
				g.AwaitServing()
			}
		},
		"a rebalance": func(b *testbed) (harness.Group, func()) {
			s := b.startShards([]int{1, 1}, nil)
			return s.nodes, func() { s.finish(s.nodes[0], rebalance) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				nodes, event := start(b)
				s := b.shell(nodes[0])
				apply := func(limit string) {
					s.want(0, "", "apply", "--yes", s.file("policies.yaml", "policies:\n  plan: "+limit+"\n"))
				}
				wantRemaining := func(cost, want int64) {
					t.Helper()
					limits, err := client.New(client.Options{Addrs: nodes.Addrs(), Dial: b.Dialer("app")})
					if err != nil {
						t.Fatal(err)
					}
					defer limits.Close()
					for i := range 8 {
						r, err := limits.Limit(t.Context(), "plan", fmt.Sprint("c", i), client.Cost(cost))
						if err != nil || r.Remaining != want {
							t.Fatalf("customer %d: %+v, %v; want %d left", i, r, err, want)
						}
					}
				}

				apply("{calendar-window: {limit: 1000, period: month}}")
				for i := range 8 {
					nodes[0].Must("GRANT", "plan", fmt.Sprint("c", i), "500", "ID", "order")
				}
				wantRemaining(1200, 300)
				apply("{capacity: 10, rate: 10/s}")
				wantRemaining(1, 0)
				during(2 * time.Second)
				event()
				s.want(0, "", "config", "rollback", "--yes")
				wantRemaining(1, 299)
			})
		})
	}
}
