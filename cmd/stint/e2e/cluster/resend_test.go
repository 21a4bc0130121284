//go:build unix

package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// replyOf returns a reply or its error as text.
func replyOf(n *harness.Node, format string, args ...any) string {
	reply, err := n.Do(strings.Fields(fmt.Sprintf(format, args...))...)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

func usedOf(n *harness.Node, key string) int64 {
	used, _ := harness.Fields(n.Must("INSPECT", key))["used"].(int64)
	return used
}

func TestAFollowerHidesACrashFromRequestsWithIDs(t *testing.T) {
	checkFailoverWithIDs(t, "follower", "crash")
}

func TestARouterHidesASilentLeaderFromRequestsWithIDs(t *testing.T) {
	checkFailoverWithIDs(t, "router", "silence")
}

// checkFailoverWithIDs has the leader commit commands, and then loses the leader with their replies.
func checkFailoverWithIDs(t *testing.T, via, end string) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{3, 1}, func(_ int, n *node) { n.Config.Fail = "open" })
		g := harness.Group(s.shard(1).nodes)
		leader := g.AwaitLeader()
		others := g.Without(leader)
		entry := others[0]
		leader.Must("POLICY", "SET", "p", "sliding-log", "100", "1h")
		switch via {
		case "router":
			entry = s.shard(2).nodes[0]
		case "sidecar":
			entry = b.AddSidecar("sidecar", append(harness.Group{leader}, others...))
			for _, n := range others { // so that it chooses the leader
				b.SetFault(entry.Name, n.Name, testnet.Fault{Refuse: true})
			}
			entry.Start()
		}
		b.Eventually("it decides", func() bool { return strings.HasSuffix(replyOf(entry, "LIMIT p settled 9 ID a TTL 1h"), "repeat]") })
		b.Heal()
		b.SetFault(leader.Name, entry.Name, testnet.Fault{Hold: true})

		commands := map[string][2]string{
			"p:one":     {"LIMIT p one 5 ID a", "repeat]"},
			"p:all":     {"LIMITALL p all 5 ID a TTL 1m", "repeat]]]"},
			"inline":    {"THROTTLE inline 100 1/d 5 ID a", "[1 100 95 "},
			"p:settled": {"SETTLE p:settled a 5", "1"},
			"p:plain":   {"LIMIT p plain 5", "INDETERMINATE"},
		}
		var callers sync.WaitGroup
		for _, c := range commands {
			if end == "lost quorum" {
				c[1] = "INDETERMINATE"
			}
			callers.Go(func() {
				got := replyOf(entry, "%s", c[0])
				if !strings.HasPrefix(got, c[1]) && !strings.HasSuffix(got, c[1]) {
					t.Errorf("%s: %s, want %s", c[0], got, c[1])
				}
			})
		}
		counted := func(n *harness.Node) {
			for key := range commands {
				if used := usedOf(n, key); used != 5 {
					t.Errorf("%s has used %d on %s, want 5", key, used, n.Name)
				}
			}
		}
		<-time.After(20 * time.Millisecond)
		counted(leader)
		b.SetFault(leader.Name, entry.Name, testnet.Fault{Drop: true})
		if end == "silence" {
			b.Isolate(leader.Name, harness.Group(b.Nodes).Names()...)
		} else {
			leader.Kill()
			if end == "lost quorum" {
				others[1].Kill()
			}
		}
		callers.Wait()
		b.Heal()
		g.Start()
		counted(others[0])
	})
}

func TestIDsAcrossShards(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, func(int, *node) {})
		entry, far := s.shard(1).nodes[0], s.shard(2).nodes[0]
		entry.Must("POLICY", "SET", "p", "sliding-log", "100", "1h")
		s.finish(entry, rebalance)
		here, there := s.tagOn(entry, 1), s.tagOn(entry, 2)
		step := func(command, want string, used ...int64) {
			t.Helper()
			command = strings.NewReplacer("HERE", here, "THERE", there).Replace(command)
			if got := replyOf(entry, "%s", command); !strings.HasPrefix(got, want) {
				t.Errorf("%s: %s, want %s", command, got, want)
			}
			for i, key := range []string{here, there}[:len(used)] {
				if got := usedOf(entry, "p:"+key); got != used[i] {
					t.Errorf("after %s, %s has used %d, want %d", command, key, got, used[i])
				}
			}
		}
		// As if a LIMITALL had stopped after its first shard, and had left no room there for a second charge.
		step("LIMIT p HERE 60 ID a", "[1 ", 60, 0)
		step("LIMITALL p HERE 60 ID a p THERE 10 ID a TTL 1h", "[1 ", 60, 10)
		step("LIMITALL p HERE 60 ID a p THERE 10 ID a TTL 1h", "[1 ", 60, 10)
		step("SETTLE p:HERE a 1 p:THERE a many", "ERR invalid cost", 60, 10)
		step("SETTLE p:HERE a 1 p:THERE a 1 p:THERE", "ERR wrong number", 60, 10)
		step("SETTLE p:THERE a 3 p:HERE a 7 p:THERE other 1 p:THERE a 1", "[1 1 0 1]", 7, 4)
		step("SETTLE p:HERE a 7 p:THERE a 5", "ERR the request with this ID is settled at another cost", 7, 4)

		step("LIMITALL p HERE 10 ID b p THERE 10 ID b TTL 1h", "[1 ", 17, 14)
		far.Kill()
		step("SETTLE p:HERE b 1 p:THERE b 1", "INDETERMINATE", 8)
		far.Start()
		usedOf(entry, "p:"+there)
		step("SETTLE p:HERE b 1 p:THERE b 1", "[1 1]", 8, 5)

		// The far shard takes first, because it is scarcer, and its reply is lost.
		b.SetFault(far.Name, entry.Name, testnet.Fault{Delay: 100 * time.Millisecond})
		var caller sync.WaitGroup
		caller.Go(func() { step("LIMITALL p HERE 1 ID c p THERE 90 ID c", "[1 ", 9, 95) })
		<-time.After(150 * time.Millisecond)
		if near, far := usedOf(entry, "p:"+here), usedOf(far, "p:"+there); near != 8 || far != 95 {
			t.Errorf("%d and %d are used, so the request is not between its shards", near, far)
		}
		b.SetFault(far.Name, entry.Name, testnet.Fault{Drop: true})
		<-time.After(100 * time.Millisecond)
		b.Heal()
		caller.Wait()
		if resent := entry.Info("INFO").Int("commands_resent"); resent != 1 {
			t.Errorf("%d commands were resent, want 1", resent)
		}

		// Another request takes the rest of the near limit meanwhile. The denial says where it holds units.
		b.SetFault(far.Name, entry.Name, testnet.Fault{Delay: 100 * time.Millisecond})
		caller.Go(func() {
			got := replyOf(entry, "LIMITALL p %s 1 ID d p %s 3 ID d", here, there)
			if !strings.HasPrefix(got, "[0 0 ") || !strings.Contains(got, " quota] ") || !strings.HasSuffix(got, " repeat]]]") {
				t.Errorf("the loser of a race gets %s", got)
			}
		})
		<-time.After(150 * time.Millisecond)
		step("LIMIT p HERE 91", "[1 ", 100, 98)
		caller.Wait()
		step("SETTLE p:HERE d 0 p:THERE d 0", "[0 1]", 100, 95)
	})
}
