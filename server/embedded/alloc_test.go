//go:build !race

package embedded

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
)

// The race detector makes pools drop their items.
func TestDirectDecisionsDoNotAllocate(t *testing.T) {
	s := start(t, Config{Dir: t.TempDir(), PoliciesFile: file(t, "p.yaml", policiesWith(500))})
	c, ctx := clientOf(t, client.Options{Direct: s}), t.Context()
	allocs := testing.AllocsPerRun(999, func() {
		c.Throttle(ctx, "t", 500_000, "1/m", client.Cost(1000))
		c.Window(ctx, "w", 500, 24*time.Hour, client.Peek())
		c.Limit(ctx, "api", "a key that is longer than any buffer on the stack", client.Cost(1))
		c.Limit(ctx, "token-bucket:500:1/d", "k")
		c.Limit(ctx, "api", "peeked", client.Peek())
	})
	if n := c.Stats(); allocs != 0 || n.Allowed != 3500 || n.Refused != 1500 {
		t.Errorf("%v allocations, %+v", allocs, n)
	}
}
