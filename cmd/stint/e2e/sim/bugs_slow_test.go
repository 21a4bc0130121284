//go:build unix && slow && stintbugs && !race

package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestSeededBugsAreFound shows that the invariants find what they are there for. To save time, each search skips the
// seeds whose schedule lacks the step that the bug needs.
func TestSeededBugsAreFound(t *testing.T) {
	systemRuns.findBugs(t, []seededBug{
		{"earlydrop", "delay traffic", []invariant{lost, exceeded}},
		{"earlyreply", "hold back responses", []invariant{lost, exceeded}},
		{"verifyleader", "the callers pause", []invariant{lost}},
		{"noapplywait", "a sync takes", []invariant{lost, exceeded}},
		{"nolease", "depose it while it denies", []invariant{lost}},
		{"noseal", "[SHARDS", []invariant{lost, exceeded}},
		{"noclockwait", "[SHARDS", []invariant{backwards}},
		{"noreceipts", "kill the leader", []invariant{misbilled}},
		{"nograntmove", "[SHARDS", []invariant{offModel}},
		{"restartedits", "kill the stale", []invariant{unedited}},
		{"noretire", "block site", []invariant{unblocked}},
		{"noretire", "apply", []invariant{orphaned}},
		{"norevisionwait", "hold the catalog", []invariant{orphaned}},
	})
	invoiceRuns.findBugs(t, []seededBug{
		{"nocancel", "freeze", []invariant{wrongInvoice}},
		{"evictbilled", "a wave", []invariant{wrongInvoice}},
		{"noroom", "a wave", []invariant{crowdedOut}},
		{"nogap", "lose usage", []invariant{wrongInvoice}},
	})
}

type seededBug struct {
	bug, step string
	breaks    []invariant
}

func (k runKind) findBugs(t *testing.T, bugs []seededBug) {
	for _, b := range bugs {
		t.Run(b.bug, func(t *testing.T) {
			t.Setenv("STINT_TEST_BUG", b.bug)
			for seed, tried := uint64(1), 0; tried < 60; seed++ {
				p := k.newPlan(seed)
				// With earlydrop several entries are uncommitted at once, so a node that restarts may stop, which ends the search.
				// So would a slow disk, on which the shards cannot even be set up.
				if !p.hasStep(b.step) || (b.bug == "earlydrop" && (p.hasStep("start ") || p.hasStep("it is back"))) {
					continue
				}
				tried++
				p.syncTime = 0
				var found []violation
				harness.Simulate(t, func(_ *testing.T, c *harness.Cluster) { found = k.run(c, p).check() })
				for _, v := range found {
					if slices.Contains(b.breaks, v.invariant) {
						first, _, _ := strings.Cut(v.String(), "\n")
						t.Logf("seed %d, after %d tries: %s", seed, tried, first)
						return
					}
				}
			}
			t.Error("a server with this bug passes")
		})
	}
}
