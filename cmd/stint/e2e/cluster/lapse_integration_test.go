//go:build integration && unix

package cluster

import (
	"strings"
	"testing"
	"time"
)

func TestADroppedHistoryThroughAFailoverOnShards(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.shell(nil)
		file := planFile(s, "history: 30")
		all := b.startShards([]int{3, 1}, func(_ int, n *node) { n.Config.PoliciesFile = file })
		first := all.shard(1).nodes
		s.node = all.shard(2).nodes[0]
		revision := func(number string) {
			b.Eventually("the revision is in force", func() bool { return s.node.Info("INFO")["revision"] == number })
		}
		all.finish(first[0], rebalance)
		revision("1")
		time.Sleep(3 * time.Second) // of virtual time, in which the shards tell their format levels
		planFile(s, "jitter: 1")
		for _, n := range b.Nodes {
			n.Reload()
		}
		revision("2")
		s.want(1, "usage of plan (revision 2)", "status")
		if !strings.Contains(s.node.Log(), "Usage is no longer recorded") {
			t.Error("a node of another shard does not warn")
		}
		want := s.addCustomers(20)
		for _, row := range want { // only a history has their usage
			s.script("DEL plan:" + strings.TrimSuffix(row, ":1"))
		}
		leader := first.AwaitLeader()
		leader.Kill()
		first.AwaitLeader(leader)
		leader.Start()
		first.AwaitServing()
		s.want(0, "continues", "config", "rollback", "--yes")
		s.wantExport(strings.Join(want, " "), "--period", time.Now().UTC().Format(time.DateOnly))
	})
}
