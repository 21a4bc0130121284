package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/recovery"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// TestOneNodeGoesOnWithoutTheLostMajority follows docs/operate/clusters.md: what the node knew is kept, an empty node can take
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
			n.stop()
			if n != left {
				lost = append(lost, n)
			}
		}
		// A node that has diverged may have the only good copy.
		_ = left.log.Set(identity.KeyDiverged, []byte("\x01it has diverged"))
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
		if n := left.Status().Voters; n != 1 {
			t.Errorf("%d voters, want 1", n)
		}
		if _, err := os.Stat(filepath.Join(dir, recoverFile)); !os.IsNotExist(err) {
			t.Errorf("the file is still there: %v", err)
		}

		fresh := newNode(t, lost[0].name, lost[0].conf)
		lost[0].log, lost[0].snaps = fresh.log, fresh.snaps
		lost[0].start()
		testnet.Eventually(t, "the new node is taken in", func() bool { return lost[0].Serving() && len(left.Status().Nodes) == 2 })
		lost[1].start()
		testnet.Eventually(t, "the lost node is refused", func() bool { return strings.Contains(lost[1].Status().Why, "without this node") })
	})
}

// TestRequestRecoversADivergedNode has one other voter running, which is no quorum with a node that cannot start.
func TestRequestRecoversADivergedNode(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		left := leaderOf(t, nodes)
		if got, o := do(left.Group, "take k 1"); o != store.Decided {
			t.Fatal(got)
		}
		for _, n := range slices.Concat(without(nodes, left), []*node{left}) {
			n.stop()
		}
		without(nodes, left)[0].start()
		request := func() error {
			cfg := Config{Log: left.log, Snapshots: left.snaps, Port: &PortConfig{Dial: network.Host(left.name).Dial}}
			_, err := RecoverStopped(t.Context(), cfg, []string{left.name}, true)
			return err
		}
		if err := request(); err == nil || !strings.Contains(err.Error(), "2 of 3 voters") {
			t.Fatalf("a node that can start: %v", err)
		}
		_ = left.log.Set(identity.KeyRemoved, identity.EncodeMark("removed"))
		if err := request(); err == nil || !strings.Contains(err.Error(), "not a member of the cluster: run stint recover on n") {
			t.Fatalf("a removed node: %v", err)
		}
		_, _ = left.log.Set(identity.KeyRemoved, nil), left.log.Set(identity.KeyDiverged, identity.EncodeMark("it has diverged"))
		if err := request(); err != nil {
			t.Fatal(err)
		}
		left.start()
		if got, o := do(leaderOf(t, []*node{left}).Group, "peek k"); o != store.Decided || got != "999999;" {
			t.Errorf("%q (%v)", got, o)
		}
	})
}

// TestInterruptedRecoveryIsFinished crashes a node after its log is rewritten. However late it starts again, it must not
// run alone under the id of the old cluster.
func TestInterruptedRecoveryIsFinished(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, nil)
		left := leaderOf(t, nodes)
		old := left.currentClusterID()
		for _, n := range nodes {
			n.stop()
		}
		request := recovery.Request{Keep: []recovery.Survivor{{ID: string(left.id), Address: left.addr}}, Cluster: "recovered", Begun: true}
		if err := errors.Join(request.Store(left.log), left.shrinkToSurvivors(request.Keep, request.Cluster), left.setClusterID(old)); err != nil {
			t.Fatal(err)
		}
		left.start()
		if got := leaderOf(t, []*node{left}).currentClusterID(); got != request.Cluster {
			t.Errorf("the cluster is %q", got)
		}
	})
}

// DeleteRange spares InmemStore a range from 0, which Raft gives an empty log. The last index would underflow.
func (m *memLog) DeleteRange(from, to uint64) error {
	return m.InmemStore.DeleteRange(max(from, 1), to)
}

func without(nodes []*node, n *node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(o *node) bool { return o == n })
}
