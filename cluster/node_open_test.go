package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

func TestASingleVoterDecidesAtOnceAndKeepsIt(t *testing.T) {
	n := newNode(t, "solo", nil)
	n.start()
	begun := time.Now()
	for i := range 10 {
		got, o := do(n.Group, "take k 1", "peek k")
		if want := fmt.Sprintf("1 %d;%d;", 999_999-i, 999_999-i); o != store.Decided || got != want {
			t.Fatalf("%q (%v), want %q", got, o, want)
		}
	}
	if took := time.Since(begun); took > time.Second {
		t.Errorf("the first decisions took %v", took)
	}
	n.stop()
	for round := range 3 {
		n.start()
		if got, o := do(n.Group, "peek k"); o != store.Decided || got != "999990;" {
			t.Fatalf("start %d: %q (%v)", round, got, o)
		}
		if round == 0 {
			if err := n.Snapshot(); err != nil {
				t.Fatal(err)
			}
		}
		n.stop()
	}
	if got, o := do(n.Group, "peek k"); o != store.NotApplied {
		t.Errorf("after the stop: %q (%v)", got, o)
	}
}

// TestAReplyTooLargeToForward: it is the client who asked for too much, and nobody has lost the leader.
func TestAReplyTooLargeToForward(t *testing.T) {
	b := batchOf("peek k")
	b.Done = func(*store.Batch) {}
	sent := &pendingBatch{batch: b, mayHaveWritten: true}
	sent.state.Store(stateInFlight)
	new(Group).handleLeaderReply(sent, leaderRoute{}, nil, fmt.Errorf("%w: the reply is %w", port.ErrLost, port.ErrTooLarge))
	if b.Outcome != store.Unknown || !strings.Contains(b.Why, "smaller requests") {
		t.Errorf("%v: %s", b.Outcome, b.Why)
	}
}

func TestAPanicEndsOneBatchOnly(t *testing.T) {
	n := newNode(t, "solo", nil)
	n.start()
	defer n.stop()
	testnet.Eventually(t, "a leader", n.Serving)
	outcomes := make(chan string, 3)
	for _, lines := range [][]string{{"take k 1"}, {"take k 5", "panic"}, {"take k 2"}} {
		b := batchOf(lines...)
		b.Done = func(b *store.Batch) { outcomes <- fmt.Sprint(b.Outcome, string(b.Out)) }
		n.Run(b)
	}
	failed := 0
	for range 3 {
		if strings.HasPrefix(<-outcomes, fmt.Sprint(store.NotApplied)) {
			failed++
		}
	}
	if got, _ := do(n.Group, "peek k"); failed != 1 || got != "999997;" {
		t.Errorf("%d failed, %q are left", failed, got)
	}
}

func TestThreeNodesHoldOneSetOfLimits(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		leaderOf(t, nodes)
		for i := range 30 {
			got, o := do(nodes[i%3].Group, "take k 1")
			if want := fmt.Sprintf("1 %d;", 999_999-i); o != store.Decided || got != want {
				t.Fatalf("%d: %q (%v), want %q", i, got, o, want)
			}
		}
		testnet.Eventually(t, "the same state everywhere", func() bool {
			want, at := nodes[0].StateHash()
			for _, n := range nodes[1:] {
				if h, i := n.StateHash(); h != want || i != at {
					return false
				}
			}
			return want != ""
		})
		entries := leaderOf(t, nodes).Status().Entries
		for range 50 {
			if got, o := do(nodes[1].Group, "take k 1000000"); o != store.Decided || got != "0 999970;" {
				t.Fatalf("%q (%v)", got, o)
			}
		}
		if n := leaderOf(t, nodes).Status().Entries; n > entries+2 {
			t.Errorf("refusals have written %d entries", n-entries)
		}
	})
}

func TestALostLeaderLosesNothing(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		sum := 0
		for round := range 3 {
			l := leaderOf(t, nodes)
			for range 5 {
				if _, o := do(l.Group, "take k 1"); o == store.Decided {
					sum++
				}
			}
			if round == 2 {
				break
			}
			l.stop()
			var rest []*node
			for _, n := range nodes {
				if n != l {
					rest = append(rest, n)
				}
			}
			leaderOf(t, rest)
			want := fmt.Sprintf("%d;", 1_000_000-sum)
			if got, o := do(rest[0].Group, "peek k"); o != store.Decided || got != want {
				t.Fatalf("after leader %d: %q (%v), want %q", round, got, o, want)
			}
			l.start()
			testnet.Eventually(t, "the node is back", func() bool { return l.isReady() && l.Serving() })
		}
	})
}

// TestAClusterWhoseNodesHaveAllMovedFindsItself by the addresses of --join.
func TestAClusterWhoseNodesHaveAllMovedFindsItself(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		if got, o := do(leaderOf(t, nodes).Group, "take k 1"); o != store.Decided {
			t.Fatal(got)
		}
		var join []string
		for i, n := range nodes {
			n.stop()
			join = append(join, nodes[(i+1)%3].addr)
		}
		for i, n := range nodes {
			n.conf = func(c *Config) { c.Port = openPort(t, network.Host(n.name), join[i], join) }
			n.start()
		}
		if got, o := do(leaderOf(t, nodes).Group, "peek k"); o != store.Decided || got != "999999;" {
			t.Errorf("%q (%v)", got, o)
		}
		for _, n := range nodes {
			testnet.Eventually(t, "every node has the new addresses", func() bool {
				for _, s := range n.Status().Nodes {
					if s.Addr != join[s.NodeID[1]-'1'] || !s.Alive {
						return false
					}
				}
				return true
			})
		}
	})
}

// TestANodeThatTheOthersHaveLeftIsToldSo: they are a new cluster, and answer it no more.
func TestANodeThatTheOthersHaveLeftIsToldSo(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		for _, n := range nodes {
			testnet.Eventually(t, "the node knows the others", func() bool { return n.Serving() && len(n.Status().Nodes) == 3 })
		}
		for _, n := range nodes {
			n.stop()
		}
		for _, n := range nodes[1:] {
			if err := n.log.Set(keyCluster, []byte("new")); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range nodes {
			n.start()
		}
		testnet.Eventually(t, "the node says that the others are another cluster", func() bool {
			return strings.Contains(nodes[0].Status().Why, "another cluster")
		})
	})
}
