//go:build unix && slow && stintbugs

package cluster

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// TestSeededBugsAreFound shows that the scenarios find what they are there for: a
// server that has one fault on purpose must not pass.
func TestSeededBugsAreFound(t *testing.T) {
	under := func(name string) func(c *cluster, r *rand.Rand) []string {
		return func(c *cluster, r *rand.Rand) []string { return c.suffer(scenarioNamed(name), r, defaultLoad) }
	}
	for _, bug := range []struct {
		name string
		edit func(i int, n *node)
		hunt func(c *cluster, r *rand.Rand) (wrong []string)
	}{
		{"earlydrop", nil, under("calm")},
		{"earlyreply", nil, under("leader-cut-off")},
		// Each try needs a key of its own: what is taken from it stays taken.
		{"verifyleader", firstIsPatient, func(c *cluster, r *rand.Rand) []string { return c.staleRead(r.IntN(1<<30), nil) }},
	} {
		t.Run(bug.name, func(t *testing.T) {
			t.Setenv("STINT_TEST_BUG", bug.name)
			simulate(t, func(t *testing.T, b *testbed) {
				b.kept = t.TempDir() // it is expected to fail: nothing of it is worth keeping
				c, r := b.startCluster(3, bug.edit), seeded(t)
				for try := range 25 { // a try can miss, when no reply is at stake as the fault begins
					for _, w := range bug.hunt(c, r) {
						if !strings.HasSuffix(w, unchecked) && !strings.HasSuffix(w, provesNothing) {
							t.Logf("found in try %d: %s", try+1, w)
							return
						}
					}
				}
				t.Errorf("a server with the fault %q passes", bug.name)
			})
		})
	}
}
