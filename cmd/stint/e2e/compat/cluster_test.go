//go:build compat && unix

package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestUpgrade replaces the nodes of the newest release's cluster one by one.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	parallel(t, "rolling", testRolling)
	parallel(t, "failover", testFailover)
	parallel(t, "joining", testJoining)
	parallel(t, "five under load", testFiveUnderLoad)
}

func testRolling(t *testing.T) {
	d := newCluster(t).start(newest)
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
	d.replace(d[1], newest)
	under(d[1])

	d.replace(d[1], current)
	d.replace(d[0], current)
	verify(d)
	d.awaitFormatLevel()
	under(d[0], d[1], d[2])
}

// testFailover kills the leader with each mix of survivors.
func testFailover(t *testing.T) {
	d := newCluster(t).start(newest)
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

// testFiveUnderLoad gives a leader of each build followers of both builds. The current leader paces some of them, and
// loses two at a time, so that a commit needs each follower once.
func testFiveUnderLoad(t *testing.T) {
	d := newClusterOf(t, 5).start(newest)
	testnet.Eventually(t, "all nodes vote", func() bool { return d[0].info()["raft_voters"] == "5" })
	d.lead(d[0])
	l := newLoad(d[0])
	crash := func(leader *node, victims ...*node) {
		d.lead(leader)
		survivors := slices.DeleteFunc(slices.Clone(d), func(n *node) bool { return slices.Contains(victims, n) })
		l.during(fmt.Sprintf("%v leads, and %v crash", leader, victims), survivors, slices.Contains(victims, leader), func() {
			for _, n := range victims {
				n.kill()
			}
			testnet.Eventually(t, "the survivors decide", func() bool {
				return !slices.ContainsFunc(survivors, func(n *node) bool {
					_, err := n.try("INCR failovers")
					return err != nil
				})
			})
		})
		for _, n := range victims {
			n.start(n.build)
		}
		d.awaitConvergence()
	}
	for _, n := range d[2:] {
		d.replace(n, current)
	}
	crash(d[0], d[0], d[1])
	crash(d[4], d[0], d[1])
	crash(d[4], d[2], d[3])
	crash(d[4], d[4], d[3])
}

// testJoining adds empty nodes to a release. Its state comes from a backup, so they need its snapshot.
// Each build sends a snapshot of its own to the other.
func testJoining(t *testing.T) {
	source, backup := newStrict(t).start(newest), filepath.Join(t.TempDir(), "backup")
	verify := source.fill()
	newest.run(t, "backup", backup, "--from", source[0].addr)
	d := newCluster(t)
	newest.run(t, "restore", backup, "--dir", d[0].dir)
	d[0].start(newest)
	d[1:].start(current)
	releaseIndex := d[1].awaitInstalledSnapshot()
	d.lead(d[1])
	verify(d)

	// The other direction: a node that has lost its directory comes back with the release.
	d[1].do("RAFT SNAPSHOT")
	testnet.Eventually(t, "the release installs the snapshot of the current build", func() bool {
		d.lead(d[1])
		testnet.Eventually(t, "all nodes vote", func() bool { return d[1].info()["raft_voters"] == "3" })
		d[2].dir = filepath.Join(testnet.TempDir(t), "data")
		d.replace(d[2], newest)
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

// TestOlderNodesAreRejected mixes in nodes that must reject a release. The minority gives errors, never a wrong reply, and each
// current node names the cause and the upgrade step.
func TestOlderNodesAreRejected(t *testing.T) {
	eachRelease(t, tooOld, func(t *testing.T, old *build) {
		namesStep := func(text string) bool {
			return strings.Contains(text, "older than 0.10") && strings.Contains(text, "stop all nodes")
		}
		d := newCluster(t).start(old)
		d.lead(d[0])
		verify := d.fill()
		expectRejected := func(minority *node, majority deployment) {
			majority.awaitConvergence()
			if got, err := minority.try("THROTTLE a 100 1/d"); !strings.Contains(fmt.Sprint(err), "CLUSTERDOWN") {
				t.Fatalf("%s beside %v replies %v, %v; want CLUSTERDOWN", minority, majority, got, err)
			}
			verify(majority)
		}
		d[2].stop()
		expectRejected(d[2].start(current), d[:2])
		testnet.Eventually(t, "the log and the error of the upgraded node name the step", func() bool {
			_, err := d[2].try("EXISTS a")
			return namesStep(d[2].log()) && namesStep(fmt.Sprint(err))
		})

		d[0].stop()
		expectRejected(d[1], deployment{d[0].start(current), d[2]})
		testnet.Eventually(t, "the log of the next node names the step", func() bool { return namesStep(d[0].log()) })

		verify(d.upgradeAtOnce())
		d.awaitFormatLevel()
	})
}

// awaitFormatLevel waits until each node writes at the level of its build, which ends an upgrade.
func (d deployment) awaitFormatLevel() {
	for _, n := range d {
		testnet.Eventually(n.t, "the format level rises", func() bool { return n.info()["raft_format_level"] == fmt.Sprint(n.build.level) })
	}
}
