//go:build integration && !race

package table

import "testing"

func TestAgainstModelWithMoreSequences(t *testing.T) { againstModel(t, checkOneIn(5)) }

func TestRefusedGrowthChangesNothingAtFullSize(t *testing.T) { growAtBudget(t, 6000) }

func TestLimitsComeBackBesideOneThatStaysAtFullSize(t *testing.T) { releaseAllLimitsButOne(t, 40_000) }
