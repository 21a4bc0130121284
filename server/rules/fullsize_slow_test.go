//go:build slow && !race

package rules

import (
	"math/rand/v2"
	"testing"
)

func TestMatchesAgreeWithOracleAtFullSize(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	checkMatchesAgainstOracle(t, seed, 1_000_000)
}
