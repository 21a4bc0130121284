package embedded

import (
	"context"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

func TestSentinelNameIsChecked(t *testing.T) {
	for _, name := range []string{"my master", "a\n", strings.Repeat("a", 129)} {
		if err := (Config{SentinelName: name}).Validate(); err == nil || !strings.Contains(err.Error(), "SentinelName") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// named is a node's address as Sentinel's events have it.
func named(s *Server) string { return strings.Replace(s.cfg.Addrs[0], ":", " ", 1) }

// masterOf is what a node names as the master, in the same form; empty after an error.
func masterOf(t *testing.T, r *redis.Client) string {
	addr, _ := r.Do(t.Context(), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster").StringSlice()
	return strings.Join(addr, " ")
}

// firewall refuses connections to some addresses.
type firewall struct {
	*testnet.Host
	closed []string
}

func (f firewall) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if slices.Contains(f.closed, addr) {
		return nil, syscall.ECONNREFUSED
	}
	return f.Host.Dial(ctx, network, addr)
}

func TestANodeWithoutALeaderNamesItselfOnlyWhenTheOthersAreGone(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var nodes []*Server
		for _, c := range threeNodes(t, sim) {
			c.Addrs = []string{sim.Addr()}
			nodes = append(nodes, start(t, c))
		}
		for _, s := range nodes {
			waitReady(t, s)
		}
		var cut *Server
		testnet.Eventually(t, "a follower knows all addresses", func() bool {
			for _, cut = range nodes {
				status := cut.group.Status()
				if status.State == "follower" && !slices.ContainsFunc(status.Nodes, func(n store.ClusterNode) bool { return len(n.Clients) == 0 }) {
					return true
				}
			}
			return false
		})
		others := slices.DeleteFunc(nodes, func(s *Server) bool { return s == cut })
		if err := cut.group.Snapshot(); err != nil { // so that it still knows them after a restart
			t.Fatal(err)
		}
		// The others do not know its new Raft address, and it cannot tell them.
		c := cut.cfg
		if err := cut.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.Raft.Addr, c.Network = sim.Addr(), firewall{sim.Host(c.Raft.NodeID), c.Raft.Join}
		cut = start(t, c)
		r := redisOf(t, cut)
		for i, s := range others {
			testnet.Eventually(t, "it names a running member", func() bool {
				master := masterOf(t, r)
				return slices.ContainsFunc(others[i:], func(o *Server) bool { return named(o) == master })
			})
			if err := s.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		testnet.Eventually(t, "it names itself", func() bool { return masterOf(t, r) == named(cut) })
	})
}

func TestEveryNodeAnnouncesANewLeader(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ctx := t.Context()
		var nodes []*Server
		for _, c := range threeNodes(t, sim) {
			c.Addrs = []string{sim.Addr()}
			nodes = append(nodes, start(t, c))
		}
		var events []*redis.PubSub
		for _, s := range nodes {
			waitReady(t, s)
			sub := redisOf(t, s).Subscribe(ctx, "+switch-master")
			defer sub.Close()
			if _, err := sub.Receive(ctx); err != nil {
				t.Fatal(err)
			}
			events = append(events, sub)
		}
		// Whoever leads now, the second handover is a change.
		for _, to := range nodes[:2] {
			for _, s := range nodes {
				r, want := redisOf(t, s), named(to)
				testnet.Eventually(t, s.cfg.Raft.NodeID+" names "+want, func() bool {
					if masterOf(t, r) == want {
						return true
					}
					_ = to.group.Transfer(to.cfg.Raft.NodeID) // an election can fail it
					return false
				})
			}
		}
		for i, sub := range events {
			for payload := ""; !strings.HasSuffix(payload, " "+named(nodes[1])); {
				m, err := sub.ReceiveTimeout(ctx, patience)
				if err != nil {
					t.Fatalf("node %d, after %q: %v", i, payload, err)
				}
				payload = m.(*redis.Message).Payload
			}
		}
	})
}
