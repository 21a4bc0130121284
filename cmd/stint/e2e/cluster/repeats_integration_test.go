//go:build integration && unix

package cluster

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// Clients take repeat in an allowed reply for an ID that was used before.
func TestACheckThatANodeHasResentIsNoRepeat(t *testing.T) {
	for _, via := range []string{"follower", "sidecar"} {
		t.Run(via, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				g := b.AddGroup("n", 3)
				g.Start()
				leader := g.AwaitLeader()
				others := g.Without(leader)
				entry := others[0]
				leader.Must("POLICY", "SET", "p", "sliding-log", "100", "1h")
				if via == "sidecar" {
					entry = b.AddSidecar("sidecar", append(harness.Group{leader}, others...))
					for _, n := range others { // so that it chooses the leader
						b.SetFault(entry.Name, n.Name, testnet.Fault{Refuse: true})
					}
					entry.Start()
				}
				b.Eventually("it decides", func() bool { return verdictOf(entry, "CHECK p other 1") == "allowed ok" })
				b.Heal()
				b.SetFault(leader.Name, entry.Name, testnet.Fault{Hold: true})

				const check = "CHECK p k 5 p j 5 ID a TTL 1m"
				var caller sync.WaitGroup
				caller.Go(func() { wantVerdict(t, entry, check, "allowed ok ok") })
				<-time.After(20 * time.Millisecond)
				if used := usedOf(leader, "p:k"); used != 5 {
					t.Errorf("%d are used before the reply is lost, want 5", used)
				}
				b.SetFault(leader.Name, entry.Name, testnet.Fault{Drop: true})
				leader.Kill()
				caller.Wait()

				wantVerdict(t, entry, check, "allowed repeat repeat")
				if used, resent := usedOf(others[0], "p:k"), entry.Info("INFO").Int("commands_resent"); used != 5 || resent != 1 {
					t.Errorf("%d are used after %d resends, want 5 and 1", used, resent)
				}
			})
		})
	}
}

// In each case the far shard takes first, because its limit is scarcer, and something happens before the near one does.
func TestASecondPassOverShardsIsNoRepeat(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, func(_ int, n *node) { n.Config.Fail = "open" })
		near, far := s.shard(1).nodes[0], s.shard(2).nodes[0]
		near.Must("POLICY", "SET", "p", "sliding-log", "100", "1h")
		s.finish(near, rebalance)
		here, there := s.tagOn(near, 1), s.tagOn(near, 2)
		sidecar := b.AddSidecar("sidecar", harness.Group{near})
		sidecar.Config.Fail = "open"
		sidecar.Start()
		b.Eventually("it decides", func() bool { return verdictOf(sidecar, "CHECK p other 1") == "allowed ok" })
		checkOf := func(key string) string {
			return "CHECK p " + here + key + " 1 p " + there + key + " 60 ID a TTL 1h"
		}
		interrupt := func(entry *node, key, want string, meanwhile func()) {
			t.Helper()
			b.SetFault(far.Name, near.Name, testnet.Fault{Delay: 100 * time.Millisecond})
			var caller sync.WaitGroup
			caller.Go(func() { wantVerdict(t, entry, checkOf(key), want) })
			<-time.After(150 * time.Millisecond)
			if used := usedOf(far, "p:"+there+key); used != 60 {
				t.Errorf("%s has used %d, so the request is not between its shards", key, used)
			}
			meanwhile()
			caller.Wait()
			b.Heal()
		}
		loseReply := func() {
			b.SetFault(far.Name, near.Name, testnet.Fault{Drop: true})
			<-time.After(100 * time.Millisecond)
			b.Heal()
		}
		interrupt(near, "lost", "allowed ok ok", loseReply)
		interrupt(near, "spent", "denied quota repeat", func() {
			near.Must("LIMIT", "p", here+"spent", "100")
			loseReply()
		})

		near.Must("SET", here+"ballast", strings.Repeat("x", 2<<20))
		for _, entry := range []*node{near, sidecar} {
			key := entry.Name + strings.Repeat("k", 200) // no slot of this size is free
			near.Must("CONFIG", "SET", "maxmemory", "0")
			interrupt(entry, key, "allowed open ok", func() { near.Must("CONFIG", "SET", "maxmemory", "1mb") })
			wantVerdict(t, entry, checkOf(key), "allowed open repeat")
			if used := usedOf(far, "p:"+there+key); used != 60 {
				t.Errorf("%d are used through %s, want 60", used, entry.Name)
			}
		}
	})
}
