//go:build integration && unix

package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestRulesOutliveTheirOptions(t *testing.T) {
	for name, sizes := range map[string][]int{"single": nil, "cluster": {3}, "shards": {1, 1}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) { testRulesOutliveTheirOptions(t, b, sizes) })
		})
	}
}

func testRulesOutliveTheirOptions(t *testing.T, b *testbed, sizes []int) {
	d := &deployment{Cluster: b.Cluster}
	for i, size := range sizes {
		d.shards = append(d.shards, b.AddGroup(string(rune('a'+i)), size))
	}
	if sizes == nil {
		d.shards = []harness.Group{{b.Add("a1")}}
	}
	all := slices.Concat(d.shards...)
	f := b.newFronts("api")
	s := b.shell(all[0])
	for i, n := range all {
		f.serve(i, n)
		n.Config.PoliciesFile = s.file("policies.yaml", apiPolicy(1))
	}
	d.start()
	during(adoptionTime)

	restartWith := func(rules, envoyRules string) {
		for _, n := range all {
			n.Stop()
			n.Config.RulesFile = rules
			n.Config.EnvoyRulesPath = envoyRules
			n.Start()
			d.serve(harness.Group{n})
		}
		during(10 * adoptionTime) // the shards also connect again
	}
	// wantLimits checks that each gateway allows a new caller once, and still denies those of earlier steps.
	var spent []string
	wantLimits := func(step string, revisions int) {
		t.Helper()
		spent = append(spent, step)
		for _, n := range all {
			for _, front := range f.of(n) {
				if got := front.send(charge{"api", step + n.Name}); got != allowed {
					t.Fatalf("%s: %s on %s: a new caller gets %s", step, front.name, n.Name, got)
				}
				for _, caller := range spent {
					if got := front.send(charge{"api", caller + n.Name}); got != denied {
						t.Fatalf("%s: %s on %s: the caller of %s gets %s", step, front.name, n.Name, caller, got)
					}
				}
			}
		}
		if history := s.history(); len(history) != revisions {
			t.Fatalf("%s: want %d revisions: %+v", step, revisions, history)
		}
	}

	wantLimits("first", 1)
	for round := range 2 {
		restartWith(f.rules, f.envoyRules)
		wantLimits(fmt.Sprint("with", round), 1)
		restartWith("", "")
		wantLimits(fmt.Sprint("without", round), 1)
	}

	s.want(0, "Revision 2", "apply", "--yes", "--remove", "rules,envoy-rules")
	restartWith("", "")
	for _, n := range all {
		for _, front := range f.of(n) {
			if front.gateway && front.send(charge{"api", "first" + n.Name}) == denied {
				t.Errorf("%s on %s still has its rules", front.name, n.Name)
			}
		}
	}
	restartWith(f.rules, f.envoyRules)
	wantLimits("again", 3)

	restartWith("", "")
	restartWith(f.rules, s.file("envoy.yaml", "domain: d\ndescriptors:\n- {key: api, policy: api}\n- {key: more, policy: api}\n"))
	wantLimits("edited", 4)
}
