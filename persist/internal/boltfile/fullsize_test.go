//go:build integration && !race

package boltfile

import "testing"

func TestScanReadsWhatBoltWroteAtFullSize(t *testing.T) { compareScanWithBolt(t, 60) }
