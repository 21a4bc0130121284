//go:build integration && unix

package cluster

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/slot"
)

// TestQuorumRecoveryLeavesEachSlotOneOwner recovers a shard from a node that has missed a whole move.
func TestQuorumRecoveryLeavesEachSlotOneOwner(t *testing.T) {
	for _, c := range []struct {
		name           string
		forgets        int
		source, target int
	}{
		{"first-shard-gave", 1, 1, 2}, {"other-shard-took", 2, 1, 2}, {"first-shard-took", 1, 3, 1}, {"other-shard-gave", 2, 2, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				sizes := []int{1, 1, 1}
				sizes[c.forgets-1] = 3
				s := b.startShards(sizes, nil)
				forgetful, forgotten := s.shard(c.forgets), rebalance
				via := forgetful.nodes[0]
				if c.source != 1 {
					s.finish(via, rebalance)
					forgotten = removal(c.source)
				}
				keys := spread()
				countEverywhere(t, s.nodes[:1], keys)
				s.checkOneOwnerEach(s.nodes)
				before := s.owners(via)
				forgetful.converged()
				survivor := forgetful.nodes[2]
				id := membersOf(via)[survivor.Name]["id"]
				survivor.Stop()
				s.finish(via, forgotten)
				countEverywhere(t, []*node{via}, keys)
				s.checkOneOwnerEach([]*node{via})
				after := s.owners(via)

				for _, n := range forgetful.nodes.Without(survivor) {
					n.Kill()
				}
				text, _ := json.Marshal([]map[string]any{{"id": id, "address": survivor.Config.Raft.Advertise}})
				if err := os.WriteFile(filepath.Join(survivor.Config.Dir, "RECOVER-LOST-QUORUM.json"), text, 0o600); err != nil {
					t.Fatal(err)
				}
				survivor.Start()
				var nodes []*node
				for id, shard := range s.shards {
					if id+1 != c.source || c.source == 1 || c.source == c.forgets {
						nodes = append(nodes, shard.nodes[len(shard.nodes)-1])
					}
				}

				// From its first reply on, the survivor must not serve what it has given away.
				moved := 0
				for _, key := range keys {
					n := slot.Of([]byte(key))
					want := []int64{2}
					if after[n] == c.forgets { // its last write is forgotten, or the whole key
						want = []int64{0, 1}
						if before[n] == c.forgets {
							want = want[1:]
						}
					}
					if before[n] == c.source && after[n] == c.target {
						moved++
					}
					if got, _ := whole(survivor.Must("GET", key)); !slices.Contains(want, got) {
						t.Errorf("%s, moved from shard %d to %d, is %d, want one of %v", key, before[n], after[n], got, want)
					}
				}
				if moved == 0 {
					t.Fatal("no key has moved: this proves nothing")
				}
				s.checkOneOwnerEach(nodes)
				countEverywhere(t, nodes, keys)
			})
		})
	}
}
