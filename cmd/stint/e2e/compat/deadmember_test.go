//go:build compat && unix

package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// TestOlderMemberHoldsAShardBack upgrades a shard of the newest release node by node. A member that died under an older
// release has kept it below store.BaseLevel, where the working tree has no gates.
func TestOlderMemberHoldsAShardBack(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		first, low := newShard(t, "first", old), newCluster(t).start(old)
		verify := deployment{first}.fill()
		first.mustShards("add", low[0].addr, "--force")
		first.mustShards("rebalance")
		low[2].kill()
		low = low[:2]
		all := append(slices.Clone(low), first)
		awaitShards := func() {
			for _, n := range all {
				n.awaitReply("EXISTS {a} {b}", "0") // one key of each shard
			}
		}
		all.stop()
		for _, n := range all {
			n.start(newest)
		}
		awaitShards()
		load := newLoad(first)
		upgrade := func(n *node) {
			n.stop()
			n.start(current)
			awaitShards()
		}
		verifyAtLevel := func(level int) {
			t.Helper()
			awaitShards()
			for _, n := range low {
				if got := n.info()["raft_format_level"]; got != fmt.Sprint(level) {
					t.Fatalf("%s has format level %s, want %d", n, got, level)
				}
			}
			verify(all)
			load.during(fmt.Sprint(all, " at level ", level), all, mustAnswer, func() {})
		}

		t.Log("the release leads the shard")
		upgrade(first)
		verifyAtLevel(old.level)
		first.do(softPlans)
		for _, key := range []string{"{a}", "{b}"} {
			low[0].expect("LIMIT plans@pro "+key+" 8", "[1 5 -3 ")
		}
		added := newShard(t, "added", current)
		first.mustShards("add", added.addr, "--force")
		first.mustShards("rebalance")
		added.do("PING" + repeat(300, "; HSET ordered# b 1 a 2"))
		load.during("a move to a shard of a lower level", all, mustAnswer, func() {
			testnet.Eventually(t, added.String()+" holds its slots back", func() bool {
				first.do("SHARDS REMOVE 3 TOKEN test")
				return strings.Contains(added.log(), "shard 2 has not reported that level")
			})
			first.do("SHARDS STOP")
		})

		t.Log("an upgraded node leads the shard, and then the release again")
		upgrade(low[1])
		for _, leader := range []*node{low[1], low[0]} {
			low.lead(leader)
			verifyAtLevel(store.BaseLevel)
		}
		load.during("the move goes on", all, mustAnswer, func() { first.mustShards("remove", "3") })
		upgrade(low[0])
		verifyAtLevel(store.BaseLevel)
	})
}
