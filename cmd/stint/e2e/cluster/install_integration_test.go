//go:build integration && unix

package cluster

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// smallSnapshots has simulated nodes take a snapshot whenever their log has grown by some
// 64 KiB, and keep little of it: whoever is away for a moment needs the snapshot.
func smallSnapshots(t *testing.T) { t.Setenv("STINT_TEST_SNAPSHOT_BYTES", "65536") }

// TestANodeThatWasSentASnapshotCanLead: a node misses so much of the log that the
// leader has no longer all of it, gets a snapshot instead, and then leads.
func TestANodeThatWasSentASnapshotCanLead(t *testing.T) {
	smallSnapshots(t)
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		leader := c.nodes.AwaitLeader()
		away := c.nodes.Without(leader)[0]
		missed := raftInfo(away).Int("last_log_index")
		away.Kill()
		w := c.connect(leader)
		defer w.Close()
		take := func(i int) []string { return []string{"THROTTLE", fmt.Sprintf("install-%d", i), "100", "1/h"} }
		const keys = 2000
		for i := range keys {
			// One at a time, so that each is an entry.
			if _, o, err := exchange(w, callTimeout, append(take(i), "3")); o != harness.Decided {
				t.Fatalf("two nodes of three decide nothing: %v", err)
			}
		}
		c.Eventually("a snapshot was taken", func() bool { return raftInfo(leader).Int("snapshot_index") > missed+keys/2 })
		last := raftInfo(leader).Int("last_log_index")
		away.Start()
		c.Eventually("the node has what it missed", func() bool {
			return raftInfo(away).Int("applied_index") >= last
		})
		c.ready()
		c.must("RAFT", "TRANSFER", away.Name)
		c.Eventually("it leads", func() bool { return c.nodes.Leader() == away })
		for _, i := range []int{0, 1, keys / 2, keys - 1} {
			if left := remaining(away, take(i)); left != 97 {
				t.Errorf("%d units are left of key %d, want 97", left, i)
			}
		}
		if v, err := away.Do(append(take(0), "97")...); err != nil {
			t.Errorf("it leads and decides nothing: %v, %v", v, err)
		}
		c.converged()
		for _, n := range c.nodes {
			n.Kill()
		}
		for _, n := range c.nodes {
			n.Start()
		}
		c.ready()
		if left := remaining(away, take(0)); left != 0 {
			t.Errorf("after a restart %d units are left of a key, want 0", left)
		}
		// Only who was sent a snapshot, or has taken one, has any.
		if at := raftInfo(away).Int("snapshot_index"); at <= missed {
			t.Errorf("the node was sent no snapshot: its newest one is of entry %d, and it had %d entries itself", at, missed)
		}
		c.converged()
	})
}
