//go:build unix && replay

package sim

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// TestSeeds is make sim.
func TestSeeds(t *testing.T) {
	for _, k := range chosenKinds(t) {
		t.Run(k.test, func(t *testing.T) {
			var mu sync.Mutex
			seen := coverage{}
			replays := k.chosenReplays(t)
			if os.Getenv("SEED") == "" {
				t.Cleanup(func() { k.checkCoverage(t, seen) })
			}
			runParallel(t, replays, func(t *testing.T, r replay) {
				result := r.runProcess(t, os.TempDir())
				t.Log("trace", result.Digest)
				if result.err != nil {
					t.Logf("%v\n%s", result.err, k.newPlan(r.Seed))
					t.Errorf("to replay: %v", r)
				}
				mu.Lock()
				defer mu.Unlock()
				for what, count := range result.Seen {
					seen[what] += count
				}
			})
		})
	}
}

func TestSeedsRepeat(t *testing.T) {
	for _, k := range chosenKinds(t) {
		t.Run(k.test, func(t *testing.T) { runParallel(t, k.chosenReplays(t), compareTwoRuns) })
	}
}

func compareTwoRuns(t *testing.T, r replay) {
	dir := t.TempDir()
	traces := [2]string{filepath.Join(dir, "first"), filepath.Join(dir, "second")}
	var results [2]outcome
	for i, path := range traces {
		r.Trace = path
		results[i] = r.runProcess(t, dir)
	}
	if err := cmp.Or(results[0].err, results[1].err); err != nil {
		t.Errorf("%v fails: %v", r, err)
	}
	t.Log("trace", results[0].Digest)
	if results[0].Digest != results[1].Digest {
		t.Errorf("%v does not repeat: %s", r, firstDifference(t, traces[0], traces[1]))
	}
}

// TestOrdersDiffer is the control of TestSeedsRepeat: the trace depends on the runtime's choices, and they on the seed.
func TestOrdersDiffer(t *testing.T) {
	digests := map[string]bool{}
	for order := range uint64(2) {
		result := replay{Test: systemRuns.test, Seed: 1, Order: order}.runProcess(t, t.TempDir())
		if result.err != nil {
			t.Fatal(result.err)
		}
		digests[result.Digest] = true
	}
	if len(digests) != 2 {
		t.Errorf("two orders of one plan have one trace: %v", digests)
	}
}

func runParallel(t *testing.T, replays []replay, test func(*testing.T, replay)) {
	for _, r := range replays {
		name := fmt.Sprint(r.Seed)
		if r.Order != 0 {
			name += fmt.Sprint(".", r.Order)
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// chosenKinds returns the kinds of runs that the variables of make sim ask for.
func chosenKinds(t *testing.T) []runKind {
	name := os.Getenv("TEST")
	if name == "" && os.Getenv("SEED") == "" {
		return []runKind{systemRuns, invoiceRuns, electionRuns}
	}
	k, known := runKinds[cmp.Or(name, systemRuns.test)]
	if !known {
		t.Fatalf("TEST is %q: want %s, %s or %s", name, systemRuns.test, invoiceRuns.test, electionRuns.test)
	}
	return []runKind{k}
}

// chosenReplays returns the runs of this kind that the variables of make sim ask for.
func (k runKind) chosenReplays(t *testing.T) (replays []replay) {
	count, err := strconv.ParseUint(os.Getenv("SEEDS"), 10, 32)
	if err != nil || count == 0 {
		t.Fatalf("SEEDS is %q: want a number such as 2000", os.Getenv("SEEDS"))
	}
	bug := os.Getenv("BUG")
	if bug != "" && !slices.ContainsFunc(seededBugs, func(b seededBug) bool { return b.name == bug }) {
		t.Fatalf("BUG is %q: want a name from bugs_replay_test.go", bug)
	}
	seeds := rangeFromEnv(t, "SEED", numberRange{1, max(count/k.share, 1)})
	orders := rangeFromEnv(t, "ORDER", numberRange{0, 0})
	for seed := seeds.first; seed <= seeds.last; seed++ {
		for order := orders.first; order <= orders.last; order++ {
			replays = append(replays, replay{Test: k.test, Seed: seed, Order: order, Bug: bug})
		}
	}
	if path := os.Getenv("TRACE"); path != "" {
		if os.Getenv("SEED") == "" || len(replays) > 1 {
			t.Fatal("TRACE needs one SEED and one ORDER")
		}
		if !filepath.IsAbs(path) {
			path = filepath.Join(os.Getenv("ROOT"), path)
		}
		replays[0].Trace = path
	}
	return replays
}
