//go:build integration && unix && !race

package conformance

import "testing"

func TestConformance(t *testing.T) { onTopologies(t, runTable) }

func runTable(t *testing.T, on topology) {
	for _, s := range table {
		if on.replicated() || !s.has(loseQuorum) {
			t.Run(s.name, func(t *testing.T) { s.run(t, on) })
		}
	}
}
