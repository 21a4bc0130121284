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
	"github.com/stint-dev/stint/engine/store"
)

// TestData opens the data directories and the backups of each release.
func TestData(t *testing.T) {
	eachRelease(t, every, func(t *testing.T, old *build) {
		for mode, create := range modes {
			parallel(t, mode, func(t *testing.T) {
				d := create(t).start(old)
				verify := d.fill()
				backup := filepath.Join(t.TempDir(), "backup")
				if mode == "single" {
					d.stop()
					old.run(t, "backup", backup, "--dir", d[0].dir)
				} else {
					// The first node restarts from a snapshot, any others from their logs.
					d[0].do("RAFT SNAPSHOT")
					old.run(t, "backup", backup, "--from", d[0].addr)
					d.stop()
				}

				t.Log("the data directory")
				verify(d.start(current))
				if mode != "single" {
					d.awaitFormatLevel()
				}
				if len(d) > 1 {
					for _, n := range d { // replies come from the leader's copy
						d.lead(n)
						verify(deployment{n})
					}
				}
				d.stop()

				t.Log("the backup")
				current.run(t, "inspect", backup)
				restored := create(t)
				current.run(t, "restore", backup, "--dir", restored[0].dir)
				verify(restored.start(current))

				if old != newest || len(d) > 1 { // TestUpgrade rolls a cluster back
					return
				}
				t.Log("a rollback, with a directory and a backup that the current build has written")
				d.start(current) // the restored one has a gap in its histories
				current.run(t, "backup", backup+".new", "--from", d[0].addr)
				d.stop()
				again := create(t)
				if !old.rollsBack(mode) {
					_, err := old.try(t, "restore", backup+".new", "--dir", again[0].dir)
					if want := fmt.Sprintf(" %d, and this program reads up to", current.level); !strings.Contains(fmt.Sprint(err), want) {
						t.Errorf("%s restores a backup of a higher format level: %v", old.name, err)
					}
					return
				}
				verify(d.start(old))
				old.run(t, "restore", backup+".new", "--dir", again[0].dir)
				verify(again.start(old))
			})
		}
	})
}

// TestOlderDataThroughNewest opens data that the newest release has served since an older one wrote it. That includes the
// counts and blocks of stateCases that are under old key names.
func TestOlderDataThroughNewest(t *testing.T) {
	eachRelease(t, tooOld, func(t *testing.T, old *build) {
		d := modes["single"](t).start(old)
		verify := d.fill()
		d.stop()
		verify(d.start(newest))
		verify(d.upgradeAtOnce())
	})
}

// TestOlderCountersMoveToTheirRules wants the counters that 0.2 stored under their inline limits to get the names of their
// rules without a request, which would move its own counter.
func TestOlderCountersMoveToTheirRules(t *testing.T) {
	eachRelease(t, named("0.2"), func(t *testing.T, old *build) {
		const exists = "EXISTS @by-key:header:X-Api-Key=used"
		d := modes["single"](t).start(old)
		verify := d.fill()
		d[0].expect(exists, "0")
		d.upgradeAtOnce()
		testnet.Eventually(t, "the counter has moved", func() bool { return d[0].do(exists) == int64(1) })
		verify(d)
	})
}

// TestShardsData opens the data directories and the backup of each release's shards.
func TestShardsData(t *testing.T) {
	eachRelease(t, from(shardsLevel), func(t *testing.T, old *build) {
		first, second := newCluster(t).start(old), newShard(t, "second", old)
		first.awaitFormatLevel()
		verify, load := first.fill(), newLoad(first[0])
		first[0].acceptUnrecordedUsage()
		first[0].mustShards("add", second.addr, "--force")
		first[0].mustShards("rebalance")
		all := append(slices.Clone(first), second)
		first[0].do("RAFT SNAPSHOT") // the other nodes restart from their logs
		backup := filepath.Join(t.TempDir(), "backup")
		old.run(t, "backup", backup, "--from", second.addr)
		keys := second.ownKeys()
		all.stop()

		t.Log("the backup")
		merged := newStrict(t)
		current.run(t, "restore", backup, "--dir", merged[0].dir)
		verify(merged.start(current))
		load.clone().during("the backup", merged, mustAnswer, func() {})
		merged.stop()

		t.Log("the data directories")
		all.startShards(current).awaitFormatLevel()
		if got := second.ownKeys(); got != keys || keys < loadKeys/5 {
			t.Errorf("%s stores %d keys, and had %d; want about half of some more than %d", second, got, keys, loadKeys)
		}
		verify(all)
		load.during("removing shard 2", first, mustAnswer, func() { first[0].mustShards("remove", "2") })
		verify(first)
	})
}

// TestOlderDeadMember upgrades a cluster in which one member never comes back, and so never reports a newer format level.
// The newest features must work as soon as the cluster serves.
func TestOlderDeadMember(t *testing.T) {
	eachRelease(t, tooOld, func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		d.lead(d[0])
		verify := d.fill()
		d[2].kill()
		d = d[:2]
		d.stop()
		for _, n := range d {
			n.start(current)
		}
		testnet.Eventually(t, "the cluster serves", func() bool {
			_, err := d[0].try("EXISTS settled")
			return err == nil
		})
		d[0].do("POLICY SET late calendar-window 10 month HISTORY 3 TIER pro 100; GRANT late acme 5 ID order KEEP")
		d[1].expect("LIMIT late@pro acme 20", "[1 105 85 ")
		d.awaitConvergence()
		for _, n := range d {
			if level, _ := strconv.Atoi(n.info()["raft_format_level"]); level != store.BaseLevel {
				t.Errorf("%s has format level %d, want %d", n, level, store.BaseLevel)
			}
		}
		verify(d)

		must(t, d[0].applyText(secretRule))
		d[1].awaitDenial()
	})
}
