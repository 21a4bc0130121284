//go:build integration && !race

package persist

import (
	"testing"
)

// These tests take about a second each. They make one call at a time, so the race detector could only slow them down.

func TestADamagedFileIsNotTouchedAtFullSize(t *testing.T) { openCorruptFiles(t, 509) }
