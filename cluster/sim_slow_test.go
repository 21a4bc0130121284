//go:build slow && !race

package cluster

import (
	"testing"
	"time"
)

// Each run tries new seeds. A failure names its seed.
func TestNothingAcknowledgedIsLostWithNewSeeds(t *testing.T) {
	simulateSeeds(t, uint64(time.Now().UnixNano()), 1000)
}
