//go:build integration && unix

package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestABlockedAddressIsDeniedOnEveryShard(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{3, 1}, func(_ int, n *node) { n.Config.Fail = "open" })
		g := harness.Group(s.shard(1).nodes)
		leader, far := g.AwaitLeader(), s.shard(2).nodes[0]
		follower := g.Without(leader)[0]
		leader.Must("POLICY", "SET", "p", "sliding-log", "100", "1h")
		leader.Must("POLICY", "SET", "q", "sliding-log", "100", "1h", "FAIL", "closed")
		s.finish(leader, rebalance)
		here, there := s.tagOn(leader, 1), s.tagOn(leader, 2)
		leader.Must("OVERRIDE", "SET", "p", "10.1.2.3", "BLOCK")
		leader.Must("OVERRIDE", "SET", "p", there+"vip", "OPEN")
		for _, n := range []*node{leader, follower, far} {
			wantVerdict(t, n, "CHECK p "+here+" 1"+fromBlocked, "denied blocked")
			wantVerdict(t, n, "CHECK p "+there+"vip 1 ID a"+fromBlocked, "denied blocked")
			wantVerdict(t, n, "CHECK q "+here+" 1 p "+there+" 1"+fromBlocked, "denied ok blocked")
			wantVerdict(t, n, "CHECK p "+here+" 1 p "+there+" 1"+fromElsewhere, "allowed ok ok")
		}
		if p, q := usedOf(far, "p:"+there), usedOf(far, "q:"+here); p != 3 || q != 0 {
			t.Errorf("%d and %d are used, want 3 and 0", p, q)
		}

		far.Kill()
		wantVerdict(t, follower, "CHECK q "+here+" 1 p "+there+"vip 1"+fromBlocked, "denied ok blocked")
		wantVerdict(t, follower, "CHECK q "+here+" 1 p "+there+" 1"+fromElsewhere, "allowed ok open")
		for _, n := range g.Without(follower) {
			n.Kill()
		}
		during(5 * time.Second)
		wantVerdict(t, follower, "CHECK p "+here+" 1"+fromBlocked, "denied blocked")
		wantVerdict(t, follower, "CHECK p "+here+" 1"+fromElsewhere, "allowed open")
		if got := replyOf(follower, "LIMIT p %s%s", here, fromBlocked); !strings.HasSuffix(got, " address]") {
			t.Errorf("the reason in an outage: %s", got)
		}
		if got := replyOf(follower, "CHECK p a 1 q a 1 unknown a 1 WITH MODES"); !strings.HasSuffix(got, "[open closed <nil>]]") {
			t.Errorf("the modes in an outage: %s", got)
		}
	})
}
