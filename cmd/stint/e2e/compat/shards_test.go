//go:build compat && unix

package compat

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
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

func (n *node) raftAddr() string { return n.flags[slices.Index(n.flags, "--raft-addr")+1] }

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

// refusesShard wants a target to be refused with a text, by the CLI and by the server itself. Force, which a target
// of one node needs, must not override that.
func (n *node) refusesShard(target *node, want string) {
	n.t.Helper()
	_, byCLI := n.shards("add", target.addr, "--force")
	_, byServer := n.try("SHARDS ADD " + target.raftAddr() + " FORCE")
	for _, err := range []error{byCLI, byServer} {
		if !strings.Contains(fmt.Sprint(err), want) {
			n.t.Errorf("adding %s through %s: %v; want an error with %q", target, n, err, want)
		}
	}
}

// upgrade is replace for a cluster under load, whose nodes never agree on the end of the log.
func (d deployment) upgrade(n *node) {
	n.stop()
	n.start(current)
	d.awaitHealthy()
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

// TestOlderClusterGainsShards upgrades the cluster of a release without shards, grows it to three shards and shrinks it again, all under load.
func TestOlderClusterGainsShards(t *testing.T) {
	eachReleaseCostly(t, mixesBelow(shardsLevel), func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		d.lead(d[0])
		verify, load := d.fill(), newLoad(d[0])
		added, tooOld := deployment{newShard(t, "second", current), newShard(t, "third", current)}, newShard(t, "old", old)

		load.during("the upgrade", d, mayFail, func() {
			d.upgrade(d[0])
			d.upgrade(d[1])
			d[0].refusesShard(added[0], "upgrade all its nodes first")
			d.upgrade(d[2])
			d.awaitFormatLevel()
		})
		d[0].refusesShard(tooOld, "too old")
		tooOld.stop()
		verify(d)

		all := slices.Concat(d, added)
		load.during("adding", d, mustAnswer, func() {
			for i, n := range added {
				d[i].mustShards("add", n.addr, "--force")
			}
		})
		load.during("growing", all, mustAnswer, func() { added[0].mustShards("rebalance") })
		verify(all)
		for _, n := range []*node{d[0], added[0], added[1]} {
			if keys := n.ownKeys(); keys < loadKeys/5 || keys > loadKeys*3/4 {
				t.Errorf("%s stores %d keys, want about a third of some more than %d", n, keys, loadKeys)
			}
		}

		backup := filepath.Join(t.TempDir(), "backup")
		current.run(t, "backup", backup, "--from", added[1].addr)
		_, restoreErr := old.try(t, "restore", backup, "--dir", filepath.Join(t.TempDir(), "data"))
		_, backupErr := old.try(t, "backup", backup+".old", "--from", d[0].addr)
		if text := fmt.Sprint(errors.Join(restoreErr, backupErr)); strings.Count(text, "a newer version of stint is needed") != 2 {
			t.Errorf("%s with a backup of shards: %s", old.name, text)
		}

		load.during("removing shard 2", slices.Concat(d, added[1:]), mustAnswer, func() { d[2].mustShards("remove", "2") })
		added[0].stop()
		load.during("removing shard 3", d, mustAnswer, func() { d[0].mustShards("remove", "3") })
		added[1].stop()
		verify(d)
		load.during("the end", d, mustAnswer, func() {})

		merged := newStrict(t)
		current.run(t, "restore", backup, "--dir", merged[0].dir)
		verify(merged.start(current))
	})
}

// TestShardsUpgrade upgrades the shards of a release node by node, under load. While they are mixed, slots and the
// catalog cross versions in both directions. Nodes of shard 1 are killed, so each build replays the other's WAL.
func TestShardsUpgrade(t *testing.T) {
	eachReleaseCostly(t, from(shardsLevel), func(t *testing.T, old *build) {
		d, second := newCluster(t).start(old), newShard(t, "second", old)
		d.lead(d[0])
		verify, load, traffic := d.fill(), newLoad(d[0]), recordTraffic(d[0])
		traffic.startSidecars(d)
		if store := d[0].info()["raft_log_store"]; store != "wal" {
			t.Fatalf("%s keeps its log in %s, want a WAL", d[0], store)
		}
		all := append(slices.Clone(d), second)
		d[0].mustShards("add", second.addr, "--force")
		d[0].mustShards("rebalance")
		backup := filepath.Join(t.TempDir(), "backup")
		old.run(t, "backup", backup, "--from", second.addr)

		roll := func(b *build, nodes ...*node) {
			load.during(fmt.Sprint(nodes, " to ", b.name), all, mayFail, func() {
				for _, n := range nodes {
					if n == second {
						n.stop()
					} else {
						n.kill()
					}
					n.start(b)
					all.awaitHealthy()
				}
			})
			verify(all)
		}
		// mixed moves a third of the slots to a new shard and back, with a leader for shard 1.
		shards := 2
		mixed := func(leader *node, added *build) {
			d.lead(leader)
			shards++
			n := newShard(t, fmt.Sprint("shard", shards), added)
			load.during(fmt.Sprintf("moves to %s and back, led by %s, beside %s", n, leader, second), all, mustAnswer, func() {
				leader.mustShards("add", n.addr, "--force")
				second.mustShards("rebalance")
				if keys := n.ownKeys(); keys < loadKeys/5 {
					t.Errorf("%s stores %d keys, want about a third of some more than %d", n, keys, loadKeys)
				}
				leader.mustShards("remove", fmt.Sprint(shards))
			})
			n.stop()
			verify(all)
			traffic.acrossNodes(deployment{d[0], d[2], second})
		}

		roll(current, d[2])
		mixed(d[2], old)
		roll(current, second)
		mixed(d[0], current)
		roll(current, d[0], d[1])
		d.awaitFormatLevel()

		restore := func(b *build, backup string) {
			merged := newStrict(t)
			b.run(t, "restore", backup, "--dir", merged[0].dir)
			verify(merged.start(b))
			merged.stop()
		}
		restore(current, backup)
		if old.readsCurrent() {
			current.run(t, "backup", backup+".new", "--from", d[0].addr)
			restore(old, backup+".new")
			roll(old, all...)
		}
	})
}

// TestOlderShardGetsNoKeptUnits wants their slots to stay where they are until that shard is upgraded.
func TestOlderShardGetsNoKeptUnits(t *testing.T) {
	eachReleaseCostly(t, beforeOverage, func(t *testing.T, old *build) {
		const keys = 16
		first := newShard(t, "first", current)
		second := newShard(t, "second", old)
		first.do("POLICY SET p calendar-window 5 month" + repeat(keys, "; GRANT p k# 70 ID a KEEP; LIMIT p k# 8"))
		verify := func() {
			for i := range keys {
				second.expect(fmt.Sprintf("LIMIT p k%d 0", i), "[1 75 67 ")
			}
		}
		first.mustShards("add", second.addr, "--force")
		first.do("SHARDS REBALANCE")
		first.awaitLog("has kept units")
		verify()

		second.stop()
		second.start(current)
		first.mustShards("rebalance")
		verify()
		if second.ownKeys() == 0 {
			t.Error("no key has moved to the upgraded shard")
		}
	})
}
