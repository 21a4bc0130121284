//go:build integration

package engine

import "testing"

func TestLoadAllLeavesWhatLoadDoesAtFullSize(t *testing.T) { compareLoadAllWithLoad(t, 0, 1, 2) }
