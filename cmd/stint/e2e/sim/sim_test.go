//go:build unix

package sim

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// runKind is a kind of run, with plans of its own.
type runKind struct {
	test    string
	newPlan func(seed uint64) *plan
	run     func(*harness.Cluster, *plan) *history
	missing func(coverage) []string

	quickSeeds    uint64 // about a second each
	raceSeeds     uint64 // in their place with the race detector, which takes ten times as long
	coveringSeeds uint64 // so many must show every feature and fault between them
	share         int    // it gets one in so many of STINT_TEST_SEEDS
}

var (
	systemRuns  = runKind{"TestSystem", newPlan, run, coverage.missing, 3, 3, 18, 1}
	invoiceRuns = runKind{"TestInvoices", newInvoicePlan, runInvoices, missingFromInvoices, 3, 1, 10, 5}
)

func TestSystem(t *testing.T)   { systemRuns.runChosenSeeds(t) }
func TestInvoices(t *testing.T) { invoiceRuns.runChosenSeeds(t) }

// runChosenSeeds runs the first few seeds, or those of STINT_TEST_SEED, such as 1234 or 1-500. With STINT_TEST_SEEDS it
// runs its share of that many on all cores.
func (k runKind) runChosenSeeds(t *testing.T) {
	first, last := uint64(1), k.quickSeeds
	if harness.Race() {
		last = k.raceSeeds
	}
	if text := os.Getenv("STINT_TEST_SEED"); text != "" {
		from, to, isRange := strings.Cut(text, "-")
		if !isRange {
			to = from
		}
		var err [2]error
		first, err[0] = strconv.ParseUint(from, 10, 32)
		last, err[1] = strconv.ParseUint(to, 10, 32)
		if err[0] != nil || err[1] != nil || first > last {
			t.Fatalf("STINT_TEST_SEED is %q: want a seed such as 1234, or a range such as 1-500", text)
		}
	} else if text := os.Getenv("STINT_TEST_SEEDS"); text != "" {
		seeds, err := strconv.Atoi(text)
		if err != nil || seeds < 1 {
			t.Fatalf("STINT_TEST_SEEDS is %q: want a number such as 2000", text)
		}
		k.spread(t, max(seeds/k.share, 1))
		return
	}
	k.runSeeds(t, first, last)
}

func (k runKind) runSeeds(t *testing.T, first, last uint64) {
	seen := coverage{}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := k.newPlan(seed)
			defer func() {
				if t.Failed() {
					t.Logf("to repeat: STINT_TEST_SEED=%d go test -count 20 -run '%s$' ./cmd/stint/e2e/sim\n%s", seed, k.test, p)
				}
			}()
			harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
				h := k.run(c, p)
				seen.add(h)
				for _, n := range c.Nodes {
					seen[lostAppend] += n.Disk.Lost()
					seen[heldLine] += n.HeldLines()
				}
				shown := map[invariant]int{}
				for _, v := range h.check() {
					shown[v.invariant]++
					if shown[v.invariant] <= 3 {
						t.Error(v)
					}
				}
			})
		})
	}
	t.Log(seen)
	if missing := k.missing(seen); seen["seeds"] >= int(k.coveringSeeds) && len(missing) > 0 {
		t.Errorf("so many seeds prove too little: they have not seen %q", missing)
	}
}

// spread runs the seeds in several processes, because each has room for one simulation at a time.
func (k runKind) spread(t *testing.T, seeds int) {
	const batch = 50
	for first := 1; first <= seeds; first += batch {
		which := fmt.Sprint(first, "-", min(first+batch-1, seeds))
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+k.test+"$", "-test.timeout", "10m")
			cmd.Env = append(os.Environ(), "STINT_TEST_SEED="+which)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// run carries a plan out and returns what has happened.
func run(c *harness.Cluster, p *plan) *history {
	s := deploy(c, p)
	stop := s.startTraffic()
	defer stop()
	s.startBilling()
	s.startCustomers()
	s.startMixedTraffic()
	s.follow(p.schedule)
	stop()
	s.repair()
	s.settleFiles()
	if s.awaitService() && s.loseShard() && s.loseReplies() {
		s.editLast()
		s.readRevisions()
		s.readAll()
		s.checkStaleDenials()
		s.checkInvoices()
		s.checkCustomers()
		s.checkAbsoluteTimes()
		s.compareStates()
	}
	return s.history
}
