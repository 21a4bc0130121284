//go:build integration && !race

package table

import "testing"

func TestAgainstModelWithLargeTables(t *testing.T) { againstModel(t, checkSome, true) }

func TestRefusedGrowthChangesNothingAtFullSize(t *testing.T) { growAtBudget(t, 6000) }

func TestLimitsComeBackBesideOneThatStaysAtFullSize(t *testing.T) { releaseAllLimitsButOne(t, 40_000) }
