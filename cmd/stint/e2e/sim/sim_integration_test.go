//go:build integration && unix

package sim

import "testing"

func TestSystemCoversEveryFeature(t *testing.T) { runSeeds(t, 1, coveringSeeds) }
