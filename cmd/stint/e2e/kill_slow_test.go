//go:build unix && slow

package e2e

import "testing"

func TestManyKillsUnderLoadLoseNothing(t *testing.T) { killUnderLoad(t, 200) }

func TestManyKillsLoseNothingOrWithoutTheJournalOneInterval(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for round := range 40 {
		killed(t, dir, round)
	}
}
