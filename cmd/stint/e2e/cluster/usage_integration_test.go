//go:build integration && unix

package cluster

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestUsageExportThroughFailoversAndMoves(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		first, second := b.AddGroup("a", 3), b.AddGroup("b", 1)
		s := b.shell(nil)
		users := s.file("users.acl", "user default on nopass ~* &* +@all\nuser tenant on >secret ~plan:customer-000000* +@all\n")
		for _, n := range b.Nodes {
			n.Config.ACLFile = users
		}
		first.Start()
		second.Start()
		leader := first.AwaitLeader()
		s.node = first.Without(leader)[0]
		s.script("POLICY SET plan calendar-window 9 month")
		want := s.addCustomers(300)
		s.script("POLICY SET plan calendar-window 9 month HISTORY 3")
		s.wantStale("leader has changed", func() { leader.Kill(); first.AwaitLeader(leader) })
		leader.Start()
		first.AwaitServing()
		time.Sleep(3 * time.Second) // of virtual time, in which the next leader backfills
		for _, row := range want {  // from here on, only the history has their usage
			s.script("DEL plan:" + strings.TrimSuffix(row, ":1"))
		}
		s.wantStale("slots have moved", func() {
			first.AddShard(second)
			b.Eventually("the slots have moved", func() bool {
				return harness.Fields(s.node.Must("SHARDS", "REBALANCE", "TOKEN", "t"))["done"] == int64(1)
			})
		})
		for _, s.node = range b.Nodes {
			if got, err := s.scanAround(func() {}); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %d rows, %v", s.node.Name, len(got), err)
			}
			s.want(1, "may not read all keys", "usage", "plan", "--partial", "--user", "tenant", "--requirepass", "secret")
			s.wantExport(strings.Join(want[:10], " "), "--readable", "--user", "tenant", "--requirepass", "secret")
		}
		sidecar := b.AddSidecar("s", first)
		sidecar.Start()
		b.shell(sidecar).want(1, "give --addr of its upstream", "usage", "plan")

		second[0].Kill()
		if out := b.shell(first[0]).want(1, "discard its output", "usage", "plan", "--json"); json.Valid([]byte(out)) {
			t.Error("an export without one shard is valid JSON")
		}
	})
}
