//go:build integration && unix

package cluster

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// any sends each command to another node.
func (c *cluster) any() contract.Do {
	next := 0
	return func(args ...string) any {
		next++
		return c.reply(c.nodes[next%len(c.nodes)], args...)
	}
}

// TestEveryOptionHoldsOnThreeNodes asks another node for each step.
func TestEveryOptionHoldsOnThreeNodes(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		p := &contract.Place{Do: c.any(), Clock: c.clock}
		for _, s := range slices.Concat(contract.Algorithms(), contract.Policies, contract.LimitAll, contract.Leases) {
			t.Log(s.Name)
			p.Run(t, s)
		}
		c.converged()
	})
}
