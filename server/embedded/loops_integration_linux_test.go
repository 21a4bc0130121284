//go:build integration

package embedded

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// With Raft, loops submit batches and finish them after the commit. The connections end up on two loops.
func TestEventLoopsCountExactlyWithStrictDurability(t *testing.T) {
	const rounds = 20
	s := start(t, Config{
		Dir: t.TempDir(), Durability: DurabilityStrict, Addrs: []string{"127.0.0.1:0"},
		DebugClock: new(int64(1_800_000_000e9)), Standalone: &Standalone{EventLoops: 2},
	})
	var conns []loopConn
	for range loopConns {
		c := dialLoop(t, s)
		conns = append(conns, c)
		testnet.Eventually(t, "the connection is on a loop", func() bool {
			c.send("EXISTS k") // a PING has sent it back to its goroutine
			return countConnGoroutines() == 0
		})
	}
	var allowed atomic.Int64
	var load sync.WaitGroup
	for _, c := range conns {
		load.Go(func() {
			for round := range rounds {
				replies := c.send(fmt.Sprintf("THROTTLE scarce %d 1/d", loopScarce), fmt.Sprintf("CHECK %s repeated 1 ID %d", loopPolicy, round))
				if replies != nil && replies[0].Items[0].Text == "1" {
					allowed.Add(1)
				}
				c.send("EVAL " + loopScript + " 1 scripted")
			}
		})
	}
	load.Wait()
	replies := conns[0].send("LIMIT "+loopPolicy+" repeated 0", "GET scripted")
	if replies == nil {
		return
	}
	got := fmt.Sprintf("%d allowed, %s remain, %s scripts", allowed.Load(), replies[0].Items[2].Text, replies[1].Text)
	if want := fmt.Sprintf("%d allowed, %d remain, %d scripts", loopScarce, loopBurst-rounds, loopConns*rounds); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
