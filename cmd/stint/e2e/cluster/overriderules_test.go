//go:build unix

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func wantInReply(t *testing.T, n *node, line, part string) {
	t.Helper()
	if got := replyOf(n, "%s", line); !strings.Contains(got, part) {
		t.Errorf("%s on %s: %s, want %q", line, n.Name, got, part)
	}
}

func TestOverrideRulesHoldThroughAFollowerAndWithoutAQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		follower := c.nodes.Without(c.nodes.Leader())[0]
		for _, line := range []string{
			"POLICY SET p fixed-window 100 1d FAIL closed", "OVERRIDE SET p acme x2", "POLICY SET p fixed-window 1000 1d FAIL closed",
			"OVERRIDE SET p 10.0.0.0/8 OPEN", "OVERRIDE SET p 192.0.2.0/24 BLOCK",
		} {
			follower.Must(strings.Fields(line)...)
		}
		wantInReply(t, follower, "LIMIT p acme", "[1 2000 1999 ")
		wantInReply(t, follower, "OVERRIDE SET p acme 10 1m FOR 5m", "give it the window 1d")
		wantVerdict(t, follower, "CHECK p 10.0.0.1 1 UNLESSBLOCKED 10.0.0.2", "allowed exempt")
		wantVerdict(t, follower, "CHECK p 10.0.0.1 1 UNLESSBLOCKED 203.0.113.9", "allowed ok")

		during(time.Second)
		for _, n := range c.nodes {
			if n != follower {
				n.Kill()
			}
		}
		during(2 * time.Second)
		wantVerdict(t, follower, "CHECK p 10.0.0.1 1 UNLESSBLOCKED 10.0.0.2", "allowed exempt")
		wantVerdict(t, follower, "CHECK p 10.0.0.1 1 UNLESSBLOCKED 203.0.113.9", "unavailable closed")
		wantInReply(t, follower, "LIMIT p 10.0.0.1 FORCE UNLESSBLOCKED 192.0.2.1", " closed]")
	})
}

// The first override of a policy is prepared on the shard of the catalog, which does not have the key's other overrides.
func TestAShorterWindowIsJudgedByTheShardOfTheKey(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		n := s.nodes[1]
		s.finish(n, rebalance)
		n.Must("POLICY", "SET", "p", "fixed-window", "100", "1d")
		for i := range 6 {
			set := fmt.Sprint("OVERRIDE SET p k", i)
			wantInReply(t, n, set+" 10 1m FOR 5m", "give it the window 1d")
			wantInReply(t, n, set+" 20 1m", "OK")
			wantInReply(t, n, set+" 10 1m FOR 5m", "OK")
		}
		wantInReply(t, n, "OVERRIDE SET p 10.0.0.0/8 10 1m FOR 5m", "give it the window 1d")
		wantInReply(t, n, "OVERRIDE GET p 10.0.0.0/8", "<nil>")
	})
}

func TestALoanDoesNotCarryANetworksLimitToOtherSenders(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		server, sidecar := startSidecar(b)
		server.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "x10")
		for range 80 {
			during(time.Second / 40)
			wantInReply(t, sidecar, "LIMIT p 10.0.0.1 UNLESSBLOCKED 10.0.0.2", "[1 100000 ")
		}
		wantInReply(t, sidecar, "LIMIT p 10.0.0.1 UNLESSBLOCKED 203.0.113.9", "[1 10000 ")
	})
}

func TestAForeignRequestErasesNoCountOnShards(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		n := s.nodes[1]
		s.finish(n, rebalance)
		n.Must("POLICY", "SET", "p", "sliding-log", "5", "1s")
		n.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "2", "1d")
		during(time.Second)
		for i := range 4 {
			key := fmt.Sprint("10.0.0.", i)
			wantInReply(t, n, "LIMIT p "+key+" 2", " ok]")
			wantVerdict(t, n, "CHECK p "+key+" 5 ID x TTL 1m UNLESSBLOCKED 203.0.113.9", "allowed ok")
			wantInReply(t, n, "SETTLE p:"+key+" x 1", "1")
			wantInReply(t, n, "LIMIT p "+key+" UNLESSBLOCKED 203.0.113.9", "[1 5 3 ")
			during(2 * time.Second)
			wantInReply(t, n, "LIMIT p "+key, " quota]")
		}
	})
}

func TestAForeignRequestErasesNoCountThroughAFollowerOrWithoutAQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		follower := c.nodes.Without(c.nodes.Leader())[0]
		follower.Must("POLICY", "SET", "p", "sliding-log", "30", "1s", "FAIL", "local")
		follower.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "6", "1d")
		check := func(key string, cost int, allowed, denied string) {
			t.Helper()
			wantInReply(t, follower, fmt.Sprint("LIMIT p ", key, " ", cost), allowed)
			wantInReply(t, follower, "LIMIT p "+key+" UNLESSBLOCKED 203.0.113.9", allowed)
			during(2 * time.Second)
			wantInReply(t, follower, "LIMIT p "+key, denied)
		}
		check("10.0.0.1", 6, "[1 ", "[0 6 0 ")
		for _, n := range c.nodes.Without(follower) {
			n.Kill()
		}
		during(2 * time.Second)
		check("10.0.0.2", 2, "[1 ", "[0 2 0 ")
	})
}
