//go:build slow && !race

package persist

import (
	"fmt"
	"testing"
)

func TestACrashLeavesTheLastCutWithMoreSeeds(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed < 10; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { crash(t, seed, 150, 3) })
	}
}
