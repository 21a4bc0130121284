//go:build compat && unix

package compat

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// hasComputedRates selects the releases that read computed rates and the key all.
func hasComputedRates(b *build) bool { return b.level >= computedRatesLevel }

func (n *node) applyText(text string) error {
	path := filepath.Join(n.t.TempDir(), "limits.yaml")
	must(n.t, os.WriteFile(path, []byte(text), 0o644))
	_, err := current.try(n.t, "apply", path, "--yes", "--addr", n.addr)
	return err
}

func (n *node) awaitDenial() {
	testnet.Eventually(n.t, n.String()+" denies", func() bool { return n.check("/a", "k") == http.StatusTooManyRequests })
}

// keptComputedRates is a stateCase with a computed rate in a bucket, a policy and an override.
var keptComputedRates = keptExactly("THROTTLE computed-bucket 2 1.6666666666666667 2; POLICY SET computed 2 1.6666666666666667; "+
	"LIMIT computed ann 2; OVERRIDE SET computed slow 5 2.5e-05; LIMIT computed slow 3", replies{
	"THROTTLE computed-bucket 2 100/m PEEK": "[0 2 0 600 1200]",
	"LIMIT computed ann PEEK":               "[0 2 0 600 1200 quota]",
	"LIMIT computed slow PEEK":              "[1 5 2 0 120000000 ok]",
})

// computedAndRouteRules allow one request for each API key at /computed, and one for all callers at /route.
const computedAndRouteRules = `rules:
- {name: computed, match: {path: /computed}, key: "header:X-Api-Key", limit: token-bucket 1 1.6666666666666667}
- {name: route, match: {path: /route}, key: all, limit: token-bucket 1 1/d}
`

// spendComputedAndRouteRules applies those rules and uses their limits up.
func (n *node) spendComputedAndRouteRules() {
	must(n.t, n.applyText(computedAndRouteRules))
	n.expectStatus("/computed", "ann", http.StatusOK)
	n.expectStatus("/route", "ann", http.StatusOK)
}

// verifyComputedAndRouteRules wants both limits to be used up. A node reads its rules in the background after a start.
func (n *node) verifyComputedAndRouteRules(newCaller string) {
	testnet.Eventually(n.t, n.String()+" has its rules", func() bool { return n.check("/computed", newCaller) == http.StatusOK })
	n.expectStatus("/computed", "ann", http.StatusTooManyRequests)
	n.expectStatus("/route", newCaller, http.StatusTooManyRequests)
}

func (n *node) expectStatus(path, caller string, want int) {
	n.t.Helper()
	if got := n.check(path, caller); got != want {
		n.t.Errorf("%s responds to %s at %s with %d, want %d", n, caller, path, got, want)
	}
}

// TestComputedAndRouteRulesOfRelease has a release store the rules, and crash. The current build must find the rules and
// their counters in the directory and in a backup.
func TestComputedAndRouteRulesOfRelease(t *testing.T) {
	eachRelease(t, hasComputedRates, func(t *testing.T, old *build) {
		n := newNode(t, "single")
		n.withoutRules = true
		n.start(old).spendComputedAndRouteRules()
		backup := filepath.Join(t.TempDir(), "backup")
		old.run(t, "backup", backup, "--from", n.addr)
		n.kill()
		n.start(current).verifyComputedAndRouteRules("bob")
		n.stop()

		n.dir = filepath.Join(testnet.TempDir(t), "restored")
		current.run(t, "restore", backup, "--dir", n.dir)
		n.start(current).verifyComputedAndRouteRules("bob")
		n.stop()
	})
}

// The nodes of a mixed cluster must derive the same counters from the rules, whichever build leads.
func TestClusterSharesComputedAndRouteRules(t *testing.T) {
	t.Parallel()
	d := newCluster(t)
	for _, n := range d {
		n.withoutRules = true
	}
	d.start(newest).lead(d[0])
	d[0].spendComputedAndRouteRules()
	d.replace(d[2], current)
	for _, leader := range []*node{d[0], d[2]} {
		d.lead(leader)
		for _, n := range d {
			n.verifyComputedAndRouteRules(leader.name + n.name)
		}
	}
}
