//go:build compat && unix

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/policy"
)

// TestOlderShardsGainRevisions upgrades the shards of a release without revisions. Its nodes have files of all three kinds,
// which become the first revision.
func TestOlderShardsGainRevisions(t *testing.T) {
	eachRelease(t, func(old *build) bool { return old.level >= shardsLevel && old.level < policy.RevisionsLevel }, func(t *testing.T, old *build) {
		const (
			outdated = "policies: {filed: {capacity: 1000, rate: 1/d}}\n"
			edited   = "policies: {filed: {capacity: 10, rate: 1/d}, spare: {capacity: 5, rate: 1/d}}\n"
			inForce  = "a revision of the configuration is in force"
		)
		dir := t.TempDir()
		write := func(n *node, text string) string {
			path := filepath.Join(dir, n.name+".yaml")
			must(t, os.WriteFile(path, []byte(text), 0o644))
			return path
		}
		d, second := newCluster(t), newShard(t, "second", old)
		all := append(slices.Clone(d), second)
		for _, n := range all {
			n.flags = append(n.flags, "--policies", write(n, edited))
		}
		d.start(old).lead(d[0])
		others := d.fill()
		var ofFiles []func(*node)
		for i := range 8 { // on both shards
			ofFiles = append(ofFiles,
				kept(fmt.Sprintf("LIMIT filed k%d 4", i), fmt.Sprintf("LIMIT filed k%d PEEK", i))(d[0]),
				kept(fmt.Sprintf("OVERRIDE SET spare k%d BLOCK", i), fmt.Sprintf("LIMIT spare k%d PEEK", i))(d[0]))
		}
		ofFiles = append(ofFiles, kept("OVERRIDE SET spare 192.0.2.0/24 BLOCK", "LIMIT spare 192.0.2.7 PEEK")(d[0]))
		verify := func() {
			others(all)
			for _, n := range all {
				for _, check := range ofFiles {
					check(n)
				}
			}
		}
		d[0].mustShards("add", second.addr, "--force")
		d[0].mustShards("rebalance")

		all.stop()
		all.startShards(current)
		for _, n := range all {
			n.awaitLog(inForce + `" revision=1 `)
		}
		verify()

		t.Log("a leader with an outdated file")
		write(d[2], outdated)
		d.replace(d[2], current)
		all.awaitHealthy()
		d.lead(d[2])
		verify()

		t.Log("a majority omits a policy, an apply drops it, and a rollback restores its blocks")
		path := write(d[0], outdated)
		d[0].process().Signal(syscall.SIGHUP)
		second.awaitLog(inForce + `" revision=2 `)
		if second.do("POLICY GET spare") == nil {
			t.Error("the file has dropped the policy")
		}
		current.run(t, "apply", "--yes", path, "--addr", second.addr)
		testnet.Eventually(t, "shard 2 lacks the policy", func() bool { return second.do("POLICY GET spare") == nil })
		current.run(t, "config", "rollback", "1", "--yes", "--addr", second.addr)
		verify()
		if history := current.run(t, "config", "history", "--json", "--addr", second.addr); strings.Count(history, `"author"`) != 4 {
			t.Errorf("want four revisions: %s", history)
		}
	})
}

func TestReleaseTakesJoinedPolicies(t *testing.T) {
	t.Parallel()
	n := newNode(t, "single", noRules...).start(newest)
	args := []string{"apply", "--addr", n.addr}
	for _, name := range []string{"a", "b"} {
		path := filepath.Join(t.TempDir(), name+".yaml")
		must(t, os.WriteFile(path, []byte("policies: {"+name+": {capacity: 1, rate: 1/d}}\n"), 0o644))
		args = append(args, path)
	}
	current.run(t, args...)
	newest.run(t, "apply", "--yes", "--remove", "policies", "--addr", n.addr)
	newest.run(t, "config", "rollback", "--yes", "--addr", n.addr)
	if n.do("POLICY GET a") == nil || n.do("POLICY GET b") == nil {
		t.Errorf("%s has the policies %v", n, n.do("POLICY LIST"))
	}
}
