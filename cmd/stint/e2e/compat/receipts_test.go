//go:build compat && unix

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// These leave receipts that are open, settled and from before a reset, and a history.
const (
	firstRequests = "POLICY SET pro calendar-window 100 month HISTORY 3; LIMIT pro acme 9 ID reset; DEL pro:acme; LIMIT pro acme 30 ID settled"
	laterRequests = "SETTLE pro:acme settled 10; LIMIT pro acme 20 ID open"
)

func verifyReceipts(d deployment) {
	for _, n := range d {
		n.expect("POLICY GET pro", "HISTORY 3")
		n.expect("SETTLE pro:acme reset 7 pro:acme settled 10", "[1 1]")
		n.expect("LIMIT pro acme 20 ID open", "[1 100 70 0 1339200000 repeat]")
		n.expect("USAGE pro acme", " 37 100 70 ")
	}
}

// fails wants a command to get an error that contains a text.
func (n *node) fails(command, want string) {
	n.t.Helper()
	if got, err := n.try(command); !strings.Contains(fmt.Sprint(err), want) {
		n.t.Errorf("%s: %s replies %v, %v; want an error with %q", n, command, got, err, want)
	}
}

// TestReceiptsData wants receipts and histories to survive a crash, a snapshot, a restart and a backup, which releases
// without them refuse.
func TestReceiptsData(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"single", "strict"} {
		parallel(t, mode, func(t *testing.T) {
			d, backup, level := modes[mode](t), filepath.Join(t.TempDir(), "backup"), policy.OverageLevel // of its history
			n, inspected := d[0], "receipts: 3 usage histories: 1 db0: 1 keys"
			n.withoutRules = true
			if mode == "single" {
				n.flags = []string{"--interval", "1h"} // after SAVE, only the journal has the changes
				d.start(current)[0].do(firstRequests + "; SAVE; " + laterRequests)
				n.kill()
				current.run(t, "backup", backup, "--dir", n.dir)
			} else {
				d.start(current).awaitFormatLevel()
				n.do(firstRequests + "; RAFT SNAPSHOT; " + laterRequests)
				current.run(t, "backup", backup, "--from", n.addr)
				n.kill()
				level, inspected = engine.FormatLevel, "keys 2 receipts 3 usage histories 1" // the policy counts as a key
			}
			if out := current.run(t, "inspect", backup); !strings.Contains(strings.Join(strings.Fields(out), " "), inspected) {
				t.Errorf("stint inspect lacks %q:\n%s", inspected, out)
			}
			verifyReceipts(d.start(current))
			if f := n.info(); f["receipts"] != "3" || f["receipts_repeats"] != "1" || f["receipts_settled"] != "1" || f["usage_histories"] != "1" {
				t.Errorf("INFO: %v", f)
			}
			d.stop()
			for _, old := range releasesThat(below(policy.ReceiptsLevel)) {
				if out, err := old.try(t, "restore", backup, "--dir", filepath.Join(t.TempDir(), "data")); !strings.Contains(fmt.Sprint(err), needsLevel(level)) {
					t.Errorf("%s restores the backup: %v\n%s", old.name, err, out)
				}
			}
			restored := modes[mode](t)
			restored[0].withoutRules = true
			current.run(t, "restore", backup, "--dir", restored[0].dir)
			verifyReceipts(restored.start(current))
		})
	}
}

// TestReceiptsRollback wants a single server to need level 10 only for receipts and for HISTORY, each on its own.
func TestReceiptsRollback(t *testing.T) {
	t.Parallel()
	without := releasesThat(below(policy.ReceiptsLevel))
	for name, x := range map[string]struct{ begin, end string }{
		"neither": {"LIMIT p k 1 PEEK ID a; LIMIT p k 5000 ID a; SETTLE p:k a 1; USAGE p k; LEAK q 5 1/s MAXWAIT 1s; DEL q; FLUSHALL", ""},
		"receipt": {"LIMIT p k 1 ID a; DEL p:k", "DEBUG CLOCK 1592226000000000000; LIMIT p k"},
		"option":  {"POLICY SET idle calendar-window 5 day HISTORY 1", "POLICY SET idle calendar-window 5 day HISTORY 0"},
	} {
		parallel(t, name, func(t *testing.T) {
			n := newNode(t, "single", noRules...).start(current)
			n.do("POLICY SET p calendar-window 1000 month; " + x.begin + "; LIMIT p other 10")
			n.stop()
			if x.end != "" {
				for _, old := range without {
					n.refusedBy(old, needsLevel(policy.ReceiptsLevel))
				}
				backup := filepath.Join(t.TempDir(), "backup")
				n.start(current).do(x.end)
				current.run(t, "backup", backup, "--from", n.addr)
				n = newNode(t, "restored", noRules...)
				if name == "option" { // an older release would end the grace period of the dropped HISTORY in silence
					_, err := without[len(without)-1].try(t, "restore", backup, "--dir", n.dir)
					if !strings.Contains(fmt.Sprint(err), needsLevel(policy.InvoiceLevel)) {
						t.Errorf("%v, want a refusal by the level", err)
					}
					return
				}
				without[len(without)-1].run(t, "restore", backup, "--dir", n.dir)
			}
			n.start(without[len(without)-1]).expect("LIMIT p other PEEK", "[1 1000 990 ")
		})
	}
}

// TestOlderClusterGainsReceipts wants a mixed cluster to refuse IDs, SETTLE and HISTORY aloud and to charge nothing for them, even under
// FAIL open, and to apply a policies file with HISTORY when the last node is upgraded.
func TestOlderClusterGainsReceipts(t *testing.T) {
	eachReleaseCostly(t, mixesBelow(policy.ReceiptsLevel), func(t *testing.T, old *build) {
		file := filepath.Join(t.TempDir(), "policies.yaml")
		must(t, os.WriteFile(file, []byte("policies:\n  filed: {calendar-window: {limit: 5, period: month}, history: 2}\n"), 0o600))
		d := newCluster(t).start(old)
		d[0].do("POLICY SET p 5 1/d FAIL open; POLICY SET jobs concurrency 1 1m")
		upgrade := func(n *node) {
			n.flags = append(n.flags, "--policies", file)
			d.replace(n, current)
		}
		upgrade(d[0])
		for _, leader := range d[:2] {
			d.lead(leader)
			for _, n := range d {
				for command, ofRelease := range map[string]string{
					"LIMIT p k 1 ID a": "ID", "LIMITALL p k 1 ID a": "ID", "THROTTLE p:k 5 1/d 1 ID a": "ID",
					"SETTLE p:k a 1": "SETTLE", "POLICY SET other calendar-window 5 month HISTORY 2": "'HISTORY'",
				} {
					if leader == d[0] && (n == d[0] || ofRelease != "SETTLE") {
						ofRelease = "upgrade them first"
					}
					n.fails(command, ofRelease)
				}
				n.expect("LIMIT p k PEEK", "[1 5 5 ")
			}
			if leader == d[0] {
				leader.expect("LIMIT jobs k ID a; SETTLE jobs:k a 0; EXISTS jobs:k", "0")
			}
		}
		d[0].awaitLog("the policies file is applied as soon as all nodes run this version")

		upgrade(d[1])
		upgrade(d[2])
		d.awaitFormatLevel()
		testnet.Eventually(t, "the file is applied", func() bool { return strings.Contains(fmt.Sprint(d[0].do("POLICY GET filed")), "HISTORY 2") })
		d.lead(d[2])
		d[0].do(firstRequests + "; " + laterRequests)
		d[2].kill()
		d[:2].awaitConvergence()
		verifyReceipts(d[:2])
	})
}

// TestOlderShardGetsNoReceipts wants that shard to get neither a slot with receipts nor a policy with HISTORY.
func TestOlderShardGetsNoReceipts(t *testing.T) {
	eachReleaseCostly(t, func(old *build) bool { return old.level >= shardsLevel && old.level < policy.ReceiptsLevel }, func(t *testing.T, old *build) {
		billed, first, second := newShard(t, "billed", old), newShard(t, "first", old), newShard(t, "second", old)
		for _, n := range []*node{billed, first} {
			n.stop()
			n.withoutRules = true // their revision would keep the older shard out by itself
			deployment{n}.start(current).awaitFormatLevel()
		}
		billed.do("POLICY SET p calendar-window 5 month HISTORY 1")
		billed.refusesShard(second, "too old")
		billed.do("POLICY SET p calendar-window 5 month HISTORY 0")
		billed.refusesShard(second, "too old") // it would not keep the grace period
		first.do("POLICY SET p calendar-window 5 month")
		first.mustShards("add", second.addr, "--force")
		first.fails("POLICY SET p calendar-window 5 month HISTORY 1", "upgrade them first")
		sendAll := func(reason string) {
			for i := range 16 {
				first.expect(fmt.Sprintf("LIMIT p k%d 2 ID a", i), "[1 5 3 0 1339200000 "+reason)
			}
		}
		sendAll("ok")
		first.do("SHARDS REBALANCE")
		first.awaitLog("has receipts of request IDs")
		sendAll("repeat")

		second.stop()
		second.withoutRules = true
		second.start(current)
		first.mustShards("rebalance")
		sendAll("repeat")
		if second.info()["receipts"] == "0" {
			t.Error("no receipt has moved")
		}
		first.do(firstRequests + "; " + laterRequests)
		verifyReceipts(deployment{first, second})
	})
}

// TestReceiptsOfRelease has one build leave a history of two periods and an open receipt of the first, and crash. The
// other build must settle that receipt in its own period.
func TestReceiptsOfRelease(t *testing.T) {
	const (
		nextDay = "DEBUG CLOCK 1592265600000000000" // 2020-06-16 00:00 UTC
		periods = "[[2020-06-16 1592265600000 1592352000000 7 100 93 0] [2020-06-15 1592179200000 1592265600000 %d 100 %d 0]]"
	)
	eachRelease(t, from(policy.ReceiptsLevel), func(t *testing.T, old *build) {
		crash := func(d deployment, writer, reader *build) {
			n := d[0]
			d.start(writer)
			n.do("POLICY SET p calendar-window 100 day HISTORY 3; LIMIT p k 10; CHECK p k 30 ID open TTL 1d; " + nextDay + "; LIMIT p k 7")
			n.kill()
			d.start(reader)
			n.do(nextDay)
			n.expectReleased("USAGE p k", fmt.Sprintf(periods, 40, 60))
			n.do("SETTLE p:k open 5")
			n.expectReleased("USAGE p k", fmt.Sprintf(periods, 15, 85))
			d.stop()
		}
		for _, mode := range []string{"single", "strict"} {
			crash(modes[mode](t), old, current)
			if old.readsCurrent() {
				crash(modes[mode](t), current, old)
			}
		}
	})
}
