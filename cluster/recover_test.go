package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// TestOneNodeGoesOnWithoutTheLostMajority follows docs/cluster.md: what the node knew is kept, an empty node can take
// the place of a lost one, and a lost one that comes back with its folder is refused.
func TestOneNodeGoesOnWithoutTheLostMajority(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		left := leaderOf(t, nodes)
		if got, o := do(left.Group, "take k 1"); o != store.Decided {
			t.Fatal(got)
		}
		var lost []*node
		for _, n := range nodes {
			if n.stop(); n != left {
				lost = append(lost, n)
			}
		}
		// A node that has diverged may have the only good copy.
		_ = left.log.Set(keyDiverged, []byte("\x01it has diverged"))
		dir, conf := t.TempDir(), left.conf
		left.conf = func(c *Config) { conf(c); c.Dir = dir }
		peers := fmt.Sprintf(`[{"id": %q, "address": %q}]`, left.id, left.addr)
		if err := os.WriteFile(filepath.Join(dir, recoverFile), []byte(peers), 0o600); err != nil {
			t.Fatal(err)
		}
		left.start()
		if got, o := do(leaderOf(t, []*node{left}).Group, "peek k"); o != store.Decided || got != "999999;" {
			t.Errorf("%q (%v)", got, o)
		}
		if _, err := os.Stat(filepath.Join(dir, recoverFile)); !os.IsNotExist(err) {
			t.Errorf("the file is still there: %v", err)
		}

		fresh := newNode(t, lost[0].name, lost[0].conf)
		lost[0].log, lost[0].snaps = fresh.log, fresh.snaps
		lost[0].start()
		testnet.Eventually(t, "the new node is taken in", func() bool { return lost[0].Serving() && len(left.Status().Nodes) == 2 })
		lost[1].start()
		testnet.Eventually(t, "the lost node is refused", func() bool { return strings.Contains(lost[1].Status().Why, "another cluster") })
	})
}
