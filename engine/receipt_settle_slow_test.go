//go:build slow && !race

package engine

import "testing"

func TestSettlingIsExactWithManySeeds(t *testing.T) { settleExactly(t, 500) }

func TestSettlingCreatesNoUnitWithManySeeds(t *testing.T) { settleThroughEdits(t, 5000) }
