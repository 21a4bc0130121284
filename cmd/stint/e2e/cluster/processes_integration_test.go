//go:build unix && integration

package cluster

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func processes(t testing.TB) *testbed { return &testbed{Cluster: harness.Processes(t)} }

func directProcesses(t testing.TB) *testbed { return &testbed{Cluster: harness.DirectProcesses(t)} }

func eachLogStore(t *testing.T, f func(t *testing.T, store string)) {
	for _, store := range []string{"bolt", "wal"} {
		t.Run(store, func(t *testing.T) { f(t, store) })
	}
}

var leaderPaused = scenario{name: "leader-paused", pinned: true, fault: func(c *cluster, r *rand.Rand, d time.Duration) {
	until(d, func() {
		during(between(r, 50*time.Millisecond, 300*time.Millisecond))
		l := c.nodes.AwaitLeader()
		l.Pause()
		c.nodes.AwaitLeader(l)
		during(between(r, 0, 500*time.Millisecond))
		l.Resume()
	})
}}

// TestEveryHistoryOfAPausedLeaderHasAnOrder suspends the leader at any instruction, which no simulation can.
func TestEveryHistoryOfAPausedLeaderHasAnOrder(t *testing.T) {
	t.Parallel()
	processes(t).startCluster(3, nil).prove(leaderPaused)
}
