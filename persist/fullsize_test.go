//go:build integration && !race

package persist

import "testing"

// It takes about a second and makes one call at a time, so the race detector could only slow it down.
func TestADamagedFileIsNotTouchedAtFullSize(t *testing.T) { openCorruptFiles(t, 509) }
