//go:build unix

package cluster

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// scenario is a way in which a cluster is disturbed under load.
type scenario struct {
	name   string
	small  bool // it is tried with small snapshots too
	pinned bool // clients stay at their node
	// fault disturbs the cluster for about so long, and may leave it disturbed.
	fault func(c *cluster, r *rand.Rand, d time.Duration)
}

// prove fails the test if a scenario shows anything wrong.
func (c *cluster) prove(s scenario) {
	c.T.Helper()
	for _, w := range c.suffer(s, seeded(c.T), loadTime(c.T)) {
		c.T.Error(w)
	}
	c.converged()
}

// leastCalls is how many calls must be decided in a scenario.
const leastCalls = 60

const provesNothing = "this proves nothing"

// suffer puts the cluster through a scenario, in rounds, and tells what was wrong.
func (c *cluster) suffer(s scenario, r *rand.Rand, load time.Duration) (wrong []string) {
	c.T.Helper()
	begun := time.Now()
	// A round in which the cluster was mostly away proves little: then there are
	// more of them.
	calls := 0
	for i := 0; len(wrong) == 0 && (i < 2 || time.Since(begun) < load || (calls < leastCalls && i < 8)); i++ {
		name := fmt.Sprintf("%s-%d-%d", s.name, i, r.Uint32())
		o := newRound(c, r, name, i%2 == 0)
		o.pinned = s.pinned
		wrong = o.run(func() { s.fault(c, r, min(load/2, lasting)) })
		calls += o.h.count[harness.Decided]
	}
	if calls < leastCalls && len(wrong) == 0 {
		wrong = append(wrong, fmt.Sprintf("%s: only %d calls were decided: %s", s.name, calls, provesNothing))
	}
	return wrong
}
