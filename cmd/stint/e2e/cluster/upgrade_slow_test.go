//go:build unix && slow

package cluster

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/engine"
)

// These nodes are processes, because each takes its format level from its own environment.

// TestAClusterIsUpgradedNodeByNode rolls from this source (make compat starts from the
// releases) to a program that knows a format level more, while units are taken. What is
// written is raised when the last node knows it, and not before; from then on the
// older program can neither join nor start.
func TestAClusterIsUpgradedNodeByNode(t *testing.T) {
	t.Parallel()
	next := harness.Binary(t, "stintbugs")
	c := processes(t).startCluster(3, nil)
	take := []string{"THROTTLE", "upgraded", "1000", "1/h"}
	units := int64(0)
	spend := func() {
		t.Helper()
		for _, n := range c.nodes {
			w := c.connect(n)
			_, o, err := exchange(w, 10*time.Second, take)
			w.Close()
			if o != harness.Decided {
				t.Fatalf("node %s decides nothing: %v", n.Name, err)
			}
			units++
		}
	}
	level := func(n *node) string { return raftInfo(n)["format_level"] }
	spend()
	higher := strconv.Itoa(engine.FormatLevel + 1)
	for i, n := range c.nodes {
		n.Stop()
		n.Program, n.Env = next, []string{"STINT_TEST_LEVEL=" + higher}
		n.Start()
		c.ready()
		spend()
		if i == len(c.nodes)-1 {
			continue
		}
		// The newest leads, and is the one to raise the level; but not yet.
		c.must("RAFT", "TRANSFER", n.Name)
		until(time.Second, func() {
			for _, other := range c.nodes {
				if level(other) == higher {
					t.Fatalf("node %s writes at level %s before all nodes know it", other.Name, higher)
				}
			}
			during(electionTimeout / 20)
		})
	}
	c.Eventually("all nodes write at the new level", func() bool {
		for _, n := range c.nodes {
			if level(n) != higher {
				return false
			}
		}
		return true
	})
	for _, n := range c.nodes {
		if left := remaining(n, take); left != 1000-units {
			t.Errorf("node %s: %d units are left, want %d", n.Name, left, 1000-units)
		}
	}
	c.converged()
	// Back to the older program, with its folder and with an empty one.
	old := c.nodes.Without(c.nodes.AwaitLeader())[0]
	old.Stop()
	old.Program, old.Env = "", nil
	if code, _, log := harness.Run(t, harness.Command{Args: old.Flags()}); code == 0 || !strings.Contains(log, "a newer version of stint is needed") {
		t.Errorf("an older program with the state of a newer one: exit code %d:\n%s", code, log)
	}
	old.Wipe()
	old.Start()
	c.Eventually("the older program is told why it cannot join", func() bool {
		return strings.Contains(old.Log(), "it needs a newer version of stint")
	})
	if membersOf(c.nodes.AwaitLeader(old))[old.Name]["role"] == "non-voter" {
		t.Error("the older program was taken in")
	}
	old.Kill()
}
