//go:build unix

package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

const ambiguousRule = "rules:\n- limit: token-bucket 5 1.000/h\n"

func wantAmbiguousStart(t *testing.T, n *harness.Node) {
	t.Helper()
	if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), ambiguousRate) {
		t.Fatalf("the start: %v", err)
	}
}

func TestANewServerRejectsAnAmbiguousRate(t *testing.T) {
	for _, durability := range []embedded.Durability{embedded.DurabilityNone, embedded.DurabilityInterval, embedded.DurabilityStrict} {
		t.Run(string(durability), func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				n := b.Add("n")
				s := b.shell(n)
				n.Config.Durability = durability
				n.Config.RulesFile = s.file("r.yaml", ambiguousRule)
				wantAmbiguousStart(t, n)
				wantAmbiguousStart(t, n) // the failed start has stored nothing
				n.Config.RulesFile = ""
				n.Config.PoliciesFile = s.file("p.yaml", bucketPolicy(1, "1.000/h"))
				wantAmbiguousStart(t, n)
			})
		})
	}
}

func TestAnAmbiguousRuleIsNewWithoutARevision(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("n")
		s := b.shell(n)
		n.Start()
		n.Stop()
		n.Config.RulesFile = s.file("r.yaml", ambiguousRule)
		wantAmbiguousStart(t, n)
	})
}

func TestAnAmbiguousRuleIsNewAfterARevisionWithoutRules(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("n")
		s := b.shell(n)
		n.Config.PoliciesFile = s.file("p.yaml", bucketPolicy(1, "1/h"))
		n.Start()
		n.Stop()
		n.Config.RulesFile = s.file("r.yaml", ambiguousRule)
		wantAmbiguousStart(t, n)
	})
}

func TestAClusterDoesNotBootstrapWithAnAmbiguousRate(t *testing.T) {
	for _, kind := range []string{"policies", "rules"} {
		t.Run(kind, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				g := b.AddGroup("n", 3)
				s := b.shell(g[0])
				for _, n := range g {
					if kind == "rules" {
						n.Config.RulesFile = s.file("r.yaml", ambiguousRule)
					} else {
						n.Config.PoliciesFile = s.file("p.yaml", bucketPolicy(1, "1.000/h"))
					}
				}
				for range 2 { // the second start finds the empty Raft logs of the first
					g.Start()
					time.Sleep(10 * time.Second)
					failed := slices.IndexFunc(g, (*harness.Node).Crashed)
					if failed < 0 || !strings.Contains(g[failed].Server().Err().Error(), ambiguousRate) {
						t.Fatal("no node has stopped because of the rate")
					}
					for _, n := range g {
						if n.Running() && n.NotReadyReason() == "" {
							t.Fatalf("%s is ready", n.Name)
						}
						n.Kill()
					}
				}
			})
		})
	}
}

func TestANewNodeJoinsAClusterThatHasItsAmbiguousRate(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		g := b.AddGroup("n", 3)
		s := b.shell(g[0])
		for _, n := range g {
			n.Config.PoliciesFile = s.file("p.yaml", bucketPolicy(1, storedAmbiguousRate))
		}
		g.Start()
		g.AwaitServing()
		replaced := g.Without(g.AwaitLeader())[0]
		replaced.Stop()
		replaced.Wipe()
		s.file("p.yaml", bucketPolicy(1, "1.000/h"))
		replaced.Start()
		g.AwaitReady()
		wantCapacity(t, 1, replaced)
	})
}
