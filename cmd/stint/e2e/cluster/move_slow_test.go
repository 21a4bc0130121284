//go:build unix && slow && stintbugs

package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// slightLag is how slow the target's clock is: less than what prevents a move.
const slightLag = 40 * time.Millisecond

// TestMovesAreLinearizable stops a move at each step, lets a fault hit either leader there, and checks what clients of
// all nodes were told about every type of value.
func TestMovesAreLinearizable(t *testing.T) {
	turn := seeded(t).IntN(2) // directions alternate, so each step and leader gets both
	for _, step := range moveSteps {
		for _, victim := range []string{"source", "target"} {
			for _, fault := range moveFaults {
				turn++
				t.Run(step.name+"/"+victim+"-"+fault.name, func(t *testing.T) {
					simulate(t, func(t *testing.T, b *testbed) {
						back := turn%2 == 0
						t.Logf("to the first shard: %t", back)
						for _, w := range b.startMove(3, back, slightLag).suffer(step, victim == "target", fault) {
							t.Error(w)
						}
					})
				})
			}
		}
	}
}

// TestSeededBugsOfMovesAreFound shows that TestMovesAreLinearizable and TestTheTargetWaitsForTheSourcesTime find what
// they are there for.
func TestSeededBugsOfMovesAreFound(t *testing.T) {
	t.Run("noseal", func(t *testing.T) {
		t.Setenv("STINT_TEST_BUG", "noseal")
		simulate(t, func(t *testing.T, b *testbed) {
			m := b.startMove(3, false, 0)
			b.kept = t.TempDir() // the histories are expected to be wrong
			own := moveSteps[slices.IndexFunc(moveSteps, func(s moveStep) bool { return s.name == "own" })]
			wrong := m.suffer(own, true, moveFaults[0])
			i := slices.IndexFunc(wrong, func(w string) bool { return strings.Contains(w, "no order of its") })
			if i < 0 {
				t.Fatalf("a server without seals passes: %q", wrong)
			}
			t.Logf("found in %d keys: %s", len(wrong), wrong[i])
		})
	})
	t.Run("noclockwait", func(t *testing.T) {
		t.Setenv("STINT_TEST_BUG", "noclockwait")
		simulate(t, func(t *testing.T, b *testbed) {
			wrong := b.startMove(1, false, 0).grantsAWindowTwice()
			if wrong == "" {
				t.Fatal("a target that does not wait passes")
			}
			t.Log("found: " + wrong)
		})
	})
}
