//go:build integration

package embedded

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/slot"
)

func TestARecoveredShardLearnsOfShardsThatItHasForgotten(t *testing.T) {
	for lost, slots := range [][2]uint16{{6000, 8000}, {14000, 16000}} { // which it has given to shard 3
		t.Run(fmt.Sprint("shard ", lost+1), func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				var shards [2]*Server
				shards[0], shards[1] = twoShards(t, sim, func(*Config) {})
				var left survivor
				shards[lost], left = lagBehind(t, shards[lost])
				third := joinShard(t, shards[0], loneShard(t, sim))
				awaitRebalance(t, shards[0], 0, func() {})
				key := "k"
				for n := uint16(0); n < slots[0] || n > slots[1]; n = slot.OfNamed([]byte("fixed-window:1:1h"), []byte(key)) {
					key += "k"
				}
				firstDecision(t, third, key)
				stopNode(t, shards[0])
				stopNode(t, shards[1])
				recovered := left.recover(t)
				startReady(t, shards[1-lost].cfg)
				if reason := firstDecision(t, recovered, key); reason != "quota" {
					t.Errorf("the second request for a limit of one: %s", reason)
				}
			})
		})
	}
}
