//go:build unix

package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

// TestAFloodOfRefusalsWritesNothing: the log grows by an entry a second at most,
// which only says what time it is.
func TestAFloodOfRefusalsWritesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		take := []string{"THROTTLE", "flood", "5", "1/h", "5"}
		if _, err := c.nodes[0].Do(take...); err != nil {
			t.Fatal(err)
		}
		last := func() int64 { return raftInfo(c.nodes.AwaitLeader()).Int("last_log_index") }
		before, begun := last(), time.Now()
		var refused atomic.Int64
		stop := spawn(t, seeded(t), func(ctx context.Context, id int, r *rand.Rand) {
			w := c.connect(c.nodes[id%3])
			defer w.Close()
			batch := slices.Repeat([][]string{take}, 32)
			for think(ctx, r, 4*pace) {
				replies, _, err := exchange(w, callTimeout, batch...)
				if err != nil {
					t.Errorf("a refusal is not decided: %v", err)
					return
				}
				refused.Add(int64(len(replies)))
			}
		})
		during(2 * time.Second)
		stop()
		grown, seconds := last()-before, time.Since(begun).Seconds()
		t.Logf("%d refusals, %d entries in %.1f s", refused.Load(), grown, seconds)
		if float64(grown) > seconds+1 {
			t.Errorf("the log has grown by %d entries in %.1f s of refusals only", grown, seconds)
		}
		if refused.Load() < 1000 {
			t.Errorf("only %d requests were refused: this is no flood", refused.Load())
		}
	})
}
