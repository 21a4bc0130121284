//go:build unix && integration

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestAcknowledgedUnitsAreNeverLost kills processes under load, one or all at once:
// what is left of a limit that does not refill is its capacity without every unit
// that was granted, and without those at most whose outcome is unknown.
func TestAcknowledgedUnitsAreNeverLost(t *testing.T) {
	const (
		keys     = 4
		capacity = 1_000_000
	)
	r := seeded(t)
	t.Parallel()
	c := processes(t).startCluster(3, nil)
	var granted, open [keys]atomic.Int64
	take := func(key int) []string {
		// 1,000,000 an hour and more would refill within the test.
		return []string{"THROTTLE", fmt.Sprintf("lost-%d", key), strconv.Itoa(capacity), "1/h"}
	}
	stop := spawn(t, r, func(ctx context.Context, id int, r *rand.Rand) {
		w := c.connect(c.nodes[id%3])
		defer func() { w.Close() }()
		for think(ctx, r, pace/2) {
			key, n := r.IntN(keys), 1+r.IntN(8)
			var batch [][]string
			for range n {
				batch = append(batch, take(key))
			}
			replies, o, _ := exchange(w, callTimeout, batch...)
			switch o {
			case harness.Unknown:
				open[key].Add(int64(n))
			case harness.Decided:
				for _, v := range replies {
					if five, ok := v.([]any); ok && five[0] == int64(1) {
						granted[key].Add(1)
					} else {
						t.Errorf("a unit was refused, or the reply is none: %v", v)
					}
				}
			}
			if o != harness.Decided {
				w.Close()
				w = c.connect(c.nodes[r.IntN(3)])
			}
		}
	})
	until(loadTime(t), func() {
		during(between(r, 100*time.Millisecond, 400*time.Millisecond))
		down := r.Perm(3)[:1+2*(r.IntN(3)/2)] // one, or all at once
		for _, i := range down {
			c.nodes[i].Kill()
		}
		for _, i := range down {
			c.nodes[i].Start()
		}
		c.nodes.AwaitLeader()
	})
	stop()
	c.ready()
	for key := range keys {
		least, most := granted[key].Load(), granted[key].Load()+open[key].Load()
		for _, n := range c.nodes {
			if used := capacity - remaining(n, take(key)); used < least || used > most {
				t.Errorf("node %s: %d units of key %d are used; %d were granted, and the outcome of %d is unknown", n.Name, used, key, least, most-least)
			}
		}
		t.Logf("key %d: %d granted, %d unknown", key, least, most-least)
		if least == 0 {
			t.Error("nothing was granted: this proves nothing")
		}
	}
	c.converged()
}
