package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// A batch that is not applied gets the failure mode, which may be open. A command of a newer release must not
// cause that for the checks before it.
func TestACommandUnknownToTheLeaderFailsAlone(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 2, func(c *Config) {
			c.Lookup = func(args [][]byte) (int32, bool) { return 0, string(args[0]) != "newer" }
		})
		through := func(f func(*Group, ...string) (string, store.Outcome), lines ...string) (out string, o store.Outcome) {
			testnet.Eventually(t, "a follower reaches the leader", func() bool {
				out, o = f(nodes[1-slices.Index(nodes, leaderOf(t, nodes))].Group, lines...)
				return o == store.Decided || strings.Contains(out, "newer")
			})
			return out, o
		}
		if out, o := through(do, "peek k", "newer"); o != store.Decided || out != "1000000;" {
			t.Errorf("the check before it: %q, %v", out, o)
		}
		if out, o := through(do, "newer", "peek k"); o != store.NotApplied {
			t.Errorf("the command itself: %q, %v", out, o)
		}
		if out, o := through(atomically, "peek k", "newer"); o != store.NotApplied {
			t.Errorf("an atomic batch was split: %q, %v", out, o)
		}
	})
}
