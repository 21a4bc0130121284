//go:build unix && slow && stintbugs

package cluster

import (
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
