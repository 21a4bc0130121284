//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/policy"
)

// beforePlans selects the releases that have all but tiers, layers and grants.
func beforePlans(old *build) bool { return old.level == policy.PlansLevel-1 }

// plans leaves a customer with a tier, a raise, a grant and a block, and one with a prepaid balance.
const plans = "POLICY SET quota calendar-window 1000 month TIER pro 100000; LIMIT quota@pro acme 60000; " +
	"OVERRIDE SET quota acme x2 FOR 12h; GRANT quota acme 5000 ID order-7; OVERRIDE SET quota acme BLOCK; " +
	"POLICY SET prepaid calendar-window 0 lifetime; GRANT prepaid acme 50 ID order-8; LIMIT prepaid acme 20"

func verifyPlans(d deployment) {
	for _, n := range d {
		n.expect("LIMIT quota@pro acme PEEK", " blocked]")
		n.expect("GRANT quota acme 5000 ID order-7", "0")
		n.expect("OVERRIDE DEL quota acme BLOCK; LIMIT quota@pro acme PEEK", "[1 205000 145000 ")
		n.do("OVERRIDE SET quota acme BLOCK")
		n.expect("LIMIT prepaid acme 31", "[0 50 30 -1 ")
	}
}

// TestOlderClusterGainsPlans wants a mixed cluster to refuse the new forms with the advice to upgrade, whichever node leads or
// gets them, and to run the released ones as the release does.
func TestOlderClusterGainsPlans(t *testing.T) {
	eachReleaseCostly(t, beforePlans, func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		d[0].do("POLICY SET quota calendar-window 1000 month FAIL open; OVERRIDE SET quota fraud BLOCK; OVERRIDE SET quota paid 5000 month")
		d.replace(d[0], current)
		d.replace(d[1], current)
		for _, leader := range []*node{d[0], d[2]} {
			d.lead(leader)
			for _, n := range d {
				for _, command := range []string{
					"POLICY SET quota calendar-window 1000 month TIER pro 100000", "POLICY SET prepaid calendar-window 0 lifetime",
					"GRANT quota paid 5000 ID order-7", "OVERRIDE SET quota fraud 5000 month KEEPBLOCK",
					"OVERRIDE SET quota fraud +5000", "OVERRIDE SET quota paid x2 FOR 1h",
				} {
					// A node of the release cannot know of an upgrade, so its own errors have other words.
					advice := "upgrade"
					if n.build == old && (leader == n || strings.HasPrefix(command, "GRANT")) {
						advice = "ERR"
					}
					n.fails(command, advice)
				}
				n.expect("LIMIT quota fraud", " blocked]")
				n.expect("LIMIT quota paid PEEK", "[1 5000 5000 ")
				n.expect("OVERRIDE SET quota k 70 month; OVERRIDE SET quota k BLOCK FOR 1h; LIMIT quota k", " blocked]")
				n.expect("OVERRIDE SET quota k 90 month FOR 1h; LIMIT quota k PEEK", "[1 90 90 ")
			}
		}
		d.awaitConvergence()
		d[2].expect("OVERRIDE GET quota k", "override 90 month") // it has applied all that the others have written

		d.replace(d[2], current)
		d.awaitFormatLevel()
		d.lead(d[2])
		d[0].do(plans)
		d[0].expect("OVERRIDE SET quota fraud 5000 month KEEPBLOCK; LIMIT quota fraud", " blocked]")
		d[2].kill()
		d[:2].awaitConvergence()
		verifyPlans(d[:2])
		d[0].expect("OVERRIDE DEL quota fraud BLOCK; LIMIT quota fraud PEEK", "[1 5000 5000 ")
	})
}

// refusesRollback stops a single server, and wants a release to refuse its directory and its backup for a format level.
func (n *node) refusesRollback(old *build, level int) {
	t := n.t
	t.Helper()
	backup := filepath.Join(t.TempDir(), "backup")
	current.run(t, "backup", backup, "--from", n.addr)
	n.stop()
	n.refusedBy(old, needsLevel(level))
	out, err := old.try(t, "restore", backup, "--dir", filepath.Join(t.TempDir(), "data"))
	if !strings.Contains(fmt.Sprint(err), needsLevel(level)) {
		t.Errorf("%s restores the backup: %v\n%s", old.name, err, out)
	}
}

// TestPlansRollback wants a single server to need level 11 only for the new features, each on its own.
func TestPlansRollback(t *testing.T) {
	eachRelease(t, beforePlans, func(t *testing.T, old *build) {
		for name, commands := range map[string]string{
			"tier":     "POLICY SET idle 5 1/s TIER pro 50 1/s",
			"lifetime": "POLICY SET idle calendar-window 0 lifetime",
			"layers":   "OVERRIDE SET p k 50 month; OVERRIDE SET p k BLOCK",
			"grant":    "GRANT p k 5 ID a",
		} {
			parallel(t, name, func(t *testing.T) {
				n := newNode(t, "single", noRules...).start(current)
				n.do("POLICY SET p calendar-window 1000 month; " + commands)
				n.refusesRollback(old, policy.PlansLevel)
			})
		}
		parallel(t, "only in the journal", func(t *testing.T) {
			n := newNode(t, "single", append([]string{"--interval", "1h"}, noRules...)...).start(current)
			n.do("POLICY SET p calendar-window 1000 month; SAVE; MULTI; " + plans + "; EXEC") // a GRANT outside MULTI flushes
			n.kill()
			n.refusedBy(old, needsLevel(current.level)) // a journal always has the newest
			verifyPlans(deployment{n.start(current)})
		})
		parallel(t, "single overrides", func(t *testing.T) {
			n := newNode(t, "single").start(current)
			n.do(overriddenPolicies)
			var checks []func(*node)
			for _, o := range storedOverrides {
				target := o.policy + " " + o.key
				checks = append(checks, kept("OVERRIDE SET "+target+" "+o.words+"; "+o.check("3"), "OVERRIDE GET "+target)(n))
			}
			checks = append(checks, kept("OVERRIDE SET plan raised x3; LIMIT plan raised 4", "LIMIT plan raised PEEK")(n))
			n.stop()
			n.start(old)
			for _, check := range checks {
				check(n)
			}
		})
	})
}

// TestOlderShardGetsNoPlans wants that shard to get neither a policy with tiers or grants nor a slot with layers.
func TestOlderShardGetsNoPlans(t *testing.T) {
	eachReleaseCostly(t, beforePlans, func(t *testing.T, old *build) {
		first, second := newShard(t, "first", current), newShard(t, "second", old)
		first.do("POLICY SET p calendar-window 5 month TIER pro 9")
		first.refusesShard(second, "too old")
		first.do("POLICY SET p calendar-window 5 month TIERS none; GRANT p k 7 ID a")
		first.refusesShard(second, "too old")
		const keys = 16
		first.do("POLICY DEL p FORCE; POLICY SET p calendar-window 5 month" + repeat(keys, "; OVERRIDE SET p k# 50 month; OVERRIDE SET p k# BLOCK"))
		first.mustShards("add", second.addr, "--force")
		first.fails("GRANT p other 1 ID a", "upgrade them first")
		first.fails("POLICY SET p calendar-window 5 month TIER pro 9", "upgrade them first")
		first.fails("POLICY SET prepaid calendar-window 0 lifetime", "upgrade them first")
		verify := func() {
			for i := range keys {
				first.expect(fmt.Sprint("OVERRIDE GET p k", i), "override 50 month")
			}
		}
		first.do("SHARDS REBALANCE")
		first.awaitLog("has tiers, grants or layers of overrides")
		verify()

		second.stop()
		second.start(current)
		first.mustShards("rebalance")
		verify()
		first.do(plans)
		verifyPlans(deployment{first, second})
	})
}

// TestTiersThroughAnOlderSidecar wants it to pass a tier on, to borrow under one, and to know the policy in an outage.
func TestTiersThroughAnOlderSidecar(t *testing.T) {
	eachRelease(t, beforePlans, func(t *testing.T, old *build) {
		server := newNode(t, "single").start(current)
		server.do("POLICY SET three 3 1/d FAIL closed TIER pro 9 1/d; POLICY SET p 1000 1/h BORROW 500ms TIER pro 1000000 1/h")
		sidecar := newSidecar(server, old)
		sidecar.expect("LIMIT three@pro k 4", "[1 9 5 ")
		sidecar.expect("CHECK three@pro k 4", " 9 1 ")
		for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
			if resp, body := sidecar.request(sidecar.http+"/limit/three@pro/k", ""); resp.StatusCode != want {
				t.Errorf("%s: /limit responds %s %s, want %d", sidecar, resp.Status, body, want)
			}
		}
		sidecar.expect("LIMIT three k", "[0 3 -6 ") // the same counter

		const taken = 2000 // more than the policy's own limit, and enough for a loan
		sidecar.expect("PING"+repeat(taken, "; LIMIT p@pro hot"), "[1 1000000 ")
		sidecar.stop()
		server.expect("LIMIT p@pro hot PEEK", fmt.Sprintf("[1 1000000 %d ", 1_000_000-taken))

		sidecar = newSidecar(server, old)
		testnet.Eventually(t, sidecar.String()+" has read the policies", func() bool {
			read := sidecar.info()["upstream_policies_read_time"]
			return read != "" && read != "0"
		})
		server.stop()
		sidecar.expect("LIMIT three other", " closed]")
	})
}
