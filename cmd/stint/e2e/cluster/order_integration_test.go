//go:build integration && unix

package cluster

import (
	"fmt"
	"testing"
)

// TestNodesCanStartInAnyOrder founds clusters and restarts them, each node being
// up before the next one is started.
func TestNodesCanStartInAnyOrder(t *testing.T) {
	orders := [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	for i, order := range orders {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				c := b.newCluster("n", 3, nil)
				take := []string{"THROTTLE", "order", "100", "1/h"}
				peek := append(append([]string(nil), take...), "1", "PEEK")
				start := func(order [3]int) {
					for i, k := range order {
						n := c.nodes[k]
						n.Start()
						if i == 0 {
							if v, err := n.Do(peek...); err == nil {
								t.Errorf("one node of three has decided: %v", v)
							}
						}
					}
					c.ready()
				}
				start(order)
				if _, err := c.nodes[0].Do(take...); err != nil {
					t.Fatal(err)
				}
				for _, k := range order {
					c.nodes[k].Stop()
				}
				start(orders[len(orders)-1-i])
				for _, n := range c.nodes {
					if left := remaining(n, take); left != 99 {
						t.Errorf("node %s: %d units are left, want 99", n.Name, left)
					}
				}
				c.converged()
			})
		})
	}
}
