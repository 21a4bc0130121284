//go:build unix

package cluster

import (
	"testing"

	"github.com/stint-dev/stint/engine/slot"
)

// movingSlot is the first that moves between two shards.
const movingSlot = slot.Count / 2

// edges are the hash tags of that slot and of its neighbour, which stays on shard 1.
var edges = []string{tagOf(movingSlot - 1), tagOf(movingSlot)}

// TestValuesMoveUnderLoad moves every type of value to another shard and back.
func TestValuesMoveUnderLoad(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		first := s.nodes[0]
		tr := startTraffic(s, edges...)
		tr.flow(3)
		s.finish(first, rebalance)
		s.Eventually("one of the tags is on shard 2", func() bool {
			owner := s.owners(first)
			return owner[movingSlot-1] == 1 && owner[movingSlot] == 2
		})
		tr.flow(3)
		s.finish(first, removal(2))
		tr.flow(3)
		tr.stop()
		s.shard(2).nodes[0].Kill()
		for _, w := range tr.check(first) {
			t.Error(w)
		}
	})
}
