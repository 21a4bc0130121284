//go:build compat && unix

package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// newShard starts an empty cluster of one node.
func newShard(t *testing.T, name string, b *build) *node {
	addr := testnet.Addr(t)
	n := newNode(t, name, "--node-id", name, "--raft-addr", addr, "--join", addr, "--bootstrap-expect", "1", "--decision-timeout", "10s")
	deployment{n}.start(b).awaitFormatLevel()
	return n
}

// shards runs stint shards of the node's build through the node.
func (n *node) shards(args ...string) (string, error) {
	return n.build.try(n.t, slices.Concat([]string{"shards"}, args, []string{"--addr", n.addr})...)
}

// mustShards is shards for a command that must succeed.
func (n *node) mustShards(args ...string) {
	n.t.Helper()
	_, err := n.shards(args...)
	must(n.t, err)
}

// awaitHealthy waits as an operator does between two nodes of a rolling upgrade.
func (d deployment) awaitHealthy() {
	for _, n := range d {
		testnet.Eventually(n.t, n.String()+" serves and is healthy", func() bool {
			if _, err := n.try("EXISTS settled"); err != nil {
				return false
			}
			_, err := current.try(n.t, "status", "--addr", n.addr)
			return err == nil
		})
	}
}

// ownKeys is the number of keys in database 0 that the node itself stores.
func (n *node) ownKeys() (keys int) {
	_, _ = fmt.Sscanf(n.info()["db0"], "keys=%d", &keys) // no such line: no keys
	return keys
}

// startShards starts a build on the nodes of several shards, and waits until they serve.
func (d deployment) startShards(b *build) deployment {
	for _, n := range d {
		n.start(b)
	}
	d.awaitHealthy()
	return d
}

// TestShardsUpgrade upgrades the shards of the newest release node by node, under load. While they are mixed, slots and the
// catalog cross versions in both directions. Nodes of shard 1 are killed, so each build replays the other's WAL.
func TestShardsUpgrade(t *testing.T) {
	t.Parallel()
	d, second := newCluster(t).start(newest), newShard(t, "second", newest)
	d.lead(d[0])
	verify, load, traffic := d.fill(), newLoad(d[0]), recordTraffic(d[0])
	d[0].acceptUnrecordedUsage()
	traffic.startSidecars(d)
	if store := d[0].info()["raft_log_store"]; store != "wal" {
		t.Fatalf("%s keeps its log in %s, want a WAL", d[0], store)
	}
	all := append(slices.Clone(d), second)
	d[0].mustShards("add", second.addr, "--force")
	d[0].mustShards("rebalance")
	backup := filepath.Join(t.TempDir(), "backup")
	newest.run(t, "backup", backup, "--from", second.addr)

	roll := func(nodes ...*node) {
		load.during(fmt.Sprint("upgrading ", nodes), all, mayFail, func() {
			for _, n := range nodes {
				if n == second {
					n.stop()
				} else {
					n.kill()
				}
				n.start(current)
				all.awaitHealthy()
			}
		})
		verify(all)
	}
	// add moves a third of the slots to a new shard, and remove moves them back. leader leads shard 1.
	shards := 2
	add := func(leader *node, b *build) *node {
		d.lead(leader)
		shards++
		n := newShard(t, fmt.Sprint("shard", shards), b)
		load.during(fmt.Sprintf("a move to %s, led by %s, beside %s", n, leader, second), all, mustAnswer, func() {
			leader.mustShards("add", n.addr, "--force")
			second.mustShards("rebalance")
			if keys := n.ownKeys(); keys < loadKeys/5 {
				t.Errorf("%s stores %d keys, want about a third of some more than %d", n, keys, loadKeys)
			}
		})
		verify(all)
		return n
	}
	remove := func(leader, n *node) {
		load.during(fmt.Sprintf("a move from %s, led by %s, beside %s", n, leader, second), all, mustAnswer, func() {
			leader.mustShards("remove", fmt.Sprint(shards))
		})
		n.stop()
		verify(all)
	}

	roll(d[2])
	remove(d[2], add(d[2], newest))
	traffic.acrossNodes(deployment{d[0], d[2], second})
	roll(second)
	added := add(d[0], current)
	traffic.acrossNodes(deployment{d[0], d[2], second})
	roll(d[0], d[1])
	d.awaitFormatLevel()
	d.lead(d[0])
	remove(d[0], added)

	merged := newStrict(t)
	current.run(t, "restore", backup, "--dir", merged[0].dir)
	verify(merged.start(current))
}
