//go:build unix && replay

package sim

import (
	"slices"
	"testing"
)

// seededBug is a deliberate fault of the server, which the tag stintbugs adds.
type seededBug struct {
	name   string
	kind   runKind
	seed   uint64      // finds it
	step   string      // of a plan that can find it
	breaks []invariant // any of these
}

var seededBugs = []seededBug{
	{"earlydrop", systemRuns, 2, "delay traffic", []invariant{lost, exceeded}},
	{"earlyreply", systemRuns, 14, "hold back responses", []invariant{lost, exceeded}},
	{"verifyleader", systemRuns, 1647, "the callers pause", []invariant{lost}},
	{"noapplywait", systemRuns, 165, "a sync takes", []invariant{lost, exceeded}},
	{"nolease", systemRuns, 242, "depose it while it denies", []invariant{lost}},
	{"noseal", systemRuns, 1, "[SHARDS", []invariant{lost, exceeded}},
	{"noclockwait", systemRuns, 1, "[SHARDS", []invariant{backwards}},
	{"noreceipts", systemRuns, 2, "kill the leader", []invariant{misbilled}},
	{"nograntmove", systemRuns, 1, "[SHARDS", []invariant{offModel}},
	{"restartedits", systemRuns, 11, "kill the stale", []invariant{unedited}},
	{"noretire", systemRuns, 2, "block site", []invariant{unblocked}},
	{"noretire", systemRuns, 15, "apply", []invariant{orphaned}},
	{"norevisionwait", systemRuns, 285, "hold the catalog", []invariant{orphaned}},
	{"nocancel", invoiceRuns, 14, "freeze", []invariant{wrongInvoice}},
	{"evictbilled", invoiceRuns, 1, "a wave", []invariant{wrongInvoice}},
	{"noroom", invoiceRuns, 1, "a wave", []invariant{crowdedOut}},
	{"nogap", invoiceRuns, 2, "lose usage", []invariant{wrongInvoice}},
	{"nocommitbound", electionRuns, 101, string(atFirstEntry), []invariant{uncommitted}},
	{"nocallcheck", electionRuns, 6, "for good: drop the packets", []invariant{unexplained}},
	{"snapshotdeadline", electionRuns, 82, "for good: silence the transfer", []invariant{quorumStuck}},
	{"appenddeadline", electionRuns, 8, "for good: write", []invariant{quorumStuck}},
	{"fixedelection", electionRuns, 135, "for good: a sync takes", []invariant{unexplained, quorumStuck}},
	{"nohandover", electionRuns, 12, "for good: a sync takes", []invariant{quorumStuck}},
	{"nosparerelease", electionRuns, 2, "for good", []invariant{quorumStuck}},
}

// TestSeededBugsAreFound shows that the invariants find what they are there for. Each seed passes without its bug.
func TestSeededBugsAreFound(t *testing.T) {
	for _, b := range seededBugs {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			pinned := replay{Test: b.kind.test, Seed: b.seed}
			if result := pinned.runProcess(t, t.TempDir()); result.err != nil {
				t.Fatalf("%v fails without the bug: %v", pinned, result.err)
			}
			if !b.isFound(t, b.seed, 0) {
				t.Errorf("seed %d no longer finds the bug", b.seed)
				b.suggestSeed(t)
			}
		})
	}
}

func (b seededBug) isFound(t *testing.T, seed, order uint64) bool {
	result := replay{Test: b.kind.test, Seed: seed, Order: order, Bug: b.name}.runProcess(t, t.TempDir())
	return slices.ContainsFunc(b.breaks, func(i invariant) bool { return result.Broken[i] > 0 })
}

// suggestSeed searches for a seed to pin. Most changes to the server change the order of goroutines, so it prefers one
// that finds the bug in several orders.
func (b seededBug) suggestSeed(t *testing.T) {
	const maxSeed, enoughOrders = 10_000, 6
	maxTries := 100
	if b.kind.test == electionRuns.test {
		maxTries = 1000 // these runs are short, and their races narrow
	}
	var best, bestOrders uint64
	for seed, tries := uint64(1), 0; seed <= maxSeed && tries < maxTries && bestOrders < enoughOrders; seed++ {
		if !b.kind.newPlan(seed).hasStep(b.step) {
			continue
		}
		tries++
		orders := uint64(0)
		for orders < enoughOrders && b.isFound(t, seed, orders) {
			orders++
		}
		if orders > bestOrders {
			best = seed
			bestOrders = orders
		}
	}
	if bestOrders == 0 {
		t.Log("nor does any other seed that was tried")
		return
	}
	t.Logf("pin seed %d, which finds it in the first %d orders", best, bestOrders)
}
