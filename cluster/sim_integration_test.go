//go:build integration

package cluster

import "testing"

func TestNothingAcknowledgedIsLostWithMoreSeeds(t *testing.T) { simulateSeeds(t, 2, 3) }
