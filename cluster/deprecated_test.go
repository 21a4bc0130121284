package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
)

func TestDeprecatedNames(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		leaderOf(t, nodes)
		for _, n := range nodes {
			<-n.Ready()
			testnet.Eventually(t, "all are voters", func() bool { return n.Voters() == 3 })
			if n.NodeID() != n.name || n.ID() != n.Status().ServerID || n.ClockAhead() != 0 {
				t.Errorf("%s is %s, %s, %v ahead", n.name, n.NodeID(), n.ID(), n.ClockAhead())
			}
		}
		testnet.Eventually(t, "a follower refuses an update", func() bool {
			return slices.ContainsFunc(nodes, func(n *node) bool { return errors.Is(n.Update(t.Context(), func(*engine.Tx) {}), ErrNotLeader) })
		})
		if _, err := CheckBackup(strings.NewReader("not a backup")); !errors.Is(err, ErrStream) {
			t.Errorf("a damaged backup: %v", err)
		}
	})
}

func TestOpenRefusesAnIncompleteConfig(t *testing.T) {
	if _, err := Open(Config{NodeID: "a"}); !errors.Is(err, ErrConfig) {
		t.Errorf("got %v, want ErrConfig", err)
	}
}
