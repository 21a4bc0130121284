//go:build compat && unix

package compat

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestUpgrade replaces the nodes of a release's cluster one by one.
func TestUpgrade(t *testing.T) {
	eachReleaseCostly(t, every, func(t *testing.T, old *build) {
		if old.fullStop {
			testRefused(t, old)
			return
		}
		parallel(t, "rolling", func(t *testing.T) { testRolling(t, old) })
		parallel(t, "failover", func(t *testing.T) { testFailover(t, old) })
		parallel(t, "joining", func(t *testing.T) { testJoining(t, old) })
	})
}

func testRolling(t *testing.T, old *build) {
	d := newCluster(t).start(old)
	d.lead(d[0])
	verify, traffic := d.fill(), recordTraffic(d[0])
	traffic.startSidecars(d)
	under := func(leaders ...*node) {
		for _, leader := range leaders {
			t.Logf("%v, led by %s", d, leader.name)
			d.lead(leader)
			verify(d)
			traffic.run(d)
			if t.Failed() {
				t.FailNow()
			}
		}
	}
	d.replace(d[2], current)
	under(d[0], d[2])
	d.replace(d[1], current)
	under(d[0], d[1])

	// A rollback: the release opens a log and a snapshot that the current build has written.
	d[1].do("RAFT SNAPSHOT")
	d.replace(d[1], old)
	under(d[1])

	d.replace(d[1], current)
	d.replace(d[0], current)
	verify(d)
	d.awaitFormatLevel()
	under(d[0], d[1])

	if old.readsCurrent() {
		d.replace(d[2], old) // a rollback after the upgrade has ended
	}
	under(d[2])
}

// testFailover kills the leader with each mix of survivors. f81e6cd abstains from polls, so there Raft's timers
// elect the next leader until a quorum is upgraded.
func testFailover(t *testing.T, old *build) {
	d := newCluster(t).start(old)
	d.lead(d[0])
	verify := d.fill()
	crash := func(leader *node, survivors deployment) {
		d.lead(leader)
		leader.kill()
		survivors.awaitConvergence()
		verify(survivors)
		leader.start(leader.build)
		d.awaitConvergence()
	}
	d.replace(d[2], current)
	crash(d[2], d[:2])
	crash(d[0], d[1:])
	d.replace(d[1], current)
	crash(d[0], d[1:])
	testnet.Eventually(t, "two upgraded nodes elect without the election timeout", func() bool {
		return strings.Contains(d[1].log()+d[2].log(), "a quorum has lost the leader")
	})
}

// testJoining adds empty nodes to a release. Its state comes from a backup, so they need its snapshot.
// Each build sends a snapshot of its own to the other.
func testJoining(t *testing.T, old *build) {
	source, backup := newStrict(t).start(old), filepath.Join(t.TempDir(), "backup")
	verify := source.fill()
	old.run(t, "backup", backup, "--from", source[0].addr)
	d := newCluster(t)
	old.run(t, "restore", backup, "--dir", d[0].dir)
	d[0].start(old)
	d[1:].start(current)
	releaseIndex := d[1].awaitInstalledSnapshot()
	d.lead(d[1])
	verify(d)

	// The other direction: a node that has lost its directory comes back with the release.
	d[1].do("RAFT SNAPSHOT")
	testnet.Eventually(t, "the release installs the snapshot of the current build", func() bool {
		d.lead(d[1])
		testnet.Eventually(t, "all nodes vote", func() bool { return d[1].info()["raft_voters"] == "3" })
		d[2].dir = filepath.Join(t.TempDir(), "data")
		d.replace(d[2], old)
		return d[2].awaitInstalledSnapshot() > releaseIndex // after an election on a busy machine, d[0] is the sender
	})
	d.lead(d[2])
	verify(d)
}

// awaitInstalledSnapshot waits until a node that has started empty has a leader's snapshot, and returns its last index.
func (n *node) awaitInstalledSnapshot() (index int) {
	n.t.Helper()
	testnet.Eventually(n.t, n.String()+" installs a snapshot", func() bool {
		fields := n.info()
		index, _ = strconv.Atoi(fields["raft_snapshot_index"])
		return index > 0 && fields["raft_snapshots_taken"] == "0"
	})
	return index
}

// testRefused mixes in nodes that must refuse the release. The minority gives errors, never a wrong reply,
// and both sides name the upgrade step.
func testRefused(t *testing.T, old *build) {
	const step = "stop all nodes, replace the binary on each, then start them"
	d := newCluster(t).start(old)
	d.lead(d[0])
	verify := d.fill()
	refused := func(minority *node, majority deployment) {
		majority.awaitConvergence()
		if got, err := minority.try("THROTTLE a 100 1/d"); !strings.Contains(fmt.Sprint(err), "CLUSTERDOWN") {
			t.Fatalf("%s beside %v replies %v, %v; want CLUSTERDOWN", minority, majority, got, err)
		}
		verify(majority)
	}
	d[2].stop()
	refused(d[2].start(current), d[:2])
	testnet.Eventually(t, "both logs and the error name the step", func() bool {
		_, err := d[2].try("EXISTS a")
		return strings.Contains(d[0].log(), step) && strings.Contains(d[2].log(), step) && strings.Contains(fmt.Sprint(err), step)
	})

	d[0].stop()
	logged := len(d[1].log())
	refused(d[1], deployment{d[0].start(current), d[2]})
	testnet.Eventually(t, "the last old node logs the step", func() bool { return strings.Contains(d[1].log()[logged:], step) })

	d.replace(d[1], current)
	d.awaitFormatLevel()
	verify(d)
}

// awaitFormatLevel waits until each node writes at the level of its build, which ends an upgrade.
func (d deployment) awaitFormatLevel() {
	for _, n := range d {
		testnet.Eventually(n.t, "the format level rises", func() bool { return n.info()["raft_format_level"] == fmt.Sprint(n.build.level) })
	}
}
