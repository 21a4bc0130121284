//go:build integration && unix

package cluster

import (
	"crypto/sha1"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// megabit is 1 Mbit/s, in bytes a second.
const megabit = 125_000

// slowValue takes 17 s at 1 Mbit/s, which is longer than a control call between nodes may take.
var slowValue = strings.Repeat("0123456789abcdef", 2<<20/16)

// limitBandwidth limits each connection between any two of the named machines.
func (b *testbed) limitBandwidth(bytesPerSecond int, names ...string) {
	for _, from := range names {
		for _, to := range names {
			b.SetFault(from, to, testnet.Fault{Bandwidth: bytesPerSecond})
		}
	}
}

// startLargeMove starts a rebalance in which one slot needs two parts of slowValue's size.
func (s *sharded) startLargeMove() {
	s.T.Helper()
	for _, name := range []string{"a", "b"} {
		s.nodes[0].Must("SET", tagOf(movingSlot)+name, slowValue)
	}
	s.nodes[0].Must(rebalance.command()...)
}

// awaitLargeMove waits for the rebalance of startLargeMove. It then ends all faults, and checks the values.
func (s *sharded) awaitLargeMove(within time.Duration) {
	s.T.Helper()
	var progress any
	if !testnet.Await(within, func() bool {
		during(time.Second)
		progress, _ = s.nodes[0].Do(rebalance.command()...)
		return harness.Fields(progress)["done"] == int64(1)
	}) {
		s.T.Fatalf("the slots have not moved after %v: %v", within, progress)
	}
	s.heal()
	target := s.shard(2).nodes[0]
	target.Disk.SetSyncTime(0)
	for _, name := range []string{"a", "b"} {
		if target.Must("GET", tagOf(movingSlot)+name) != slowValue {
			s.T.Errorf("shard 2 has another value for key %s", name)
		}
	}
}

func TestLargeValuesMoveOverASlowLink(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		b.limitBandwidth(megabit, s.nodes.Names()...)
		s.startLargeMove()
		s.awaitLargeMove(time.Minute) // the values take 45 s in base64, so neither is sent twice
	})
}

// While the target replicates a part, its leader reports that it cannot commit, so the shard counts as down when the
// next part is due.
func TestLargeValuesMoveToAShardWithSlowLinks(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 3}, nil)
		b.limitBandwidth(megabit, s.nodes.Names()...)
		s.startLargeMove()
		s.awaitLargeMove(100 * time.Second) // 45 s to send the values, and 34 s to replicate them
	})
}

func TestSlotsMoveToAShardThatCommitsSlowly(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, func(_ int, n *node) { n.Config.DecisionTimeout = 15 * time.Second })
		s.shard(2).nodes[0].Disk.SetSyncTime(11 * time.Second)
		s.startLargeMove()
		s.awaitLargeMove(5 * time.Minute)
	})
}

func TestAMoveIsRetriedWhenItsConnectionGoesSilent(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		b.limitBandwidth(megabit, s.nodes.Names()...)
		s.startLargeMove()
		b.silenceUpload(s.nodes[0].Name, s.nodes[1].Name)
		s.awaitLargeMove(time.Minute)
	})
}

// silenceUpload waits for a connection that has over 100 kB on their way from the dialer, and silences it.
func (b *testbed) silenceUpload(from, to string) {
	b.T.Helper()
	b.Eventually("an upload is under way", func() (found bool) {
		b.Network().Silence(from, to, func(unread int) bool {
			found = found || unread > 100_000
			return unread > 100_000
		})
		return found
	})
}

func TestALargeCatalogIsCopiedOverASlowLink(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		b.limitBandwidth(megabit, s.nodes.Names()...)
		var last string
		for i := range 4 {
			script := fmt.Sprintf("return %d -- %s", i, slowValue[:500_000])
			_, _ = s.nodes[0].Do("SCRIPT", "LOAD", script) // fails if the delivery is not over in time, but the delivery goes on
			last = fmt.Sprintf("%x", sha1.Sum([]byte(script)))
		}
		b.Eventually("shard 2 has the scripts", func() bool {
			during(time.Second)
			reply, _ := s.nodes[1].Do("SCRIPT", "EXISTS", last)
			return fmt.Sprint(reply) == "[1]"
		})
	})
}
