//go:build integration && unix

package cluster

import (
	"testing"

	"github.com/stint-dev/stint/server/embedded"
)

// TestBorrowersNeverExceedTheLimit kills borrowers and the server that lends to them. A reference bucket over all that
// they have allowed must not overflow.
func TestBorrowersNeverExceedTheLimit(t *testing.T) {
	t.Run("cluster", func(t *testing.T) {
		simulate(t, func(_ *testing.T, b *testbed) {
			c := b.startCluster(3, nil)
			f := b.startFleet(runSimulated)
			f.lendThrough(f.crashRounds(func() {
				leader := c.nodes.AwaitLeader()
				leader.Kill()
				c.nodes.AwaitLeader(leader)
				leader.Start()
				c.ready()
			})...)
			c.converged()
		})
	})
	t.Run("journal", func(t *testing.T) {
		simulate(t, func(_ *testing.T, b *testbed) {
			n := b.startSingle(embedded.DurabilityInterval)
			f := b.startFleet(runSimulated)
			f.lendThrough(f.crashRounds(func() { n.Kill(); n.Start() })...)
		})
	})
}
