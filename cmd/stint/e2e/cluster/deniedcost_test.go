//go:build unix

package cluster

import "testing"

func TestEveryNodeOfEveryShardKnowsTheCostOfADenial(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startShards([]int{3, 1}, nil)
		via := c.nodes[0]
		via.Must("POLICY", "SET", "quota", "calendar-window", "100", "year")
		c.finish(via, rebalance)
		spent, other := c.tagOn(via, 1), c.tagOn(via, 2)
		via.Must("LIMIT", "quota", spent, "70")
		via.Must("LIMIT", "quota", other, "70")
		via.Must("LIMITALL", "quota", other, "20", "quota", spent, "50")
		for _, n := range c.nodes {
			b.shell(n).want(0, "has too little left for a cost of 50. 30 of 100 are left.", "why", "quota:"+spent)
			b.shell(n).want(0, "passes now. 30 of 100 are left.\n", "why", "quota:"+other)
		}
	})
}
