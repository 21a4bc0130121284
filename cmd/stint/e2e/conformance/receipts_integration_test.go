//go:build integration && unix && !race

package conformance

import "testing"

func TestReceiptsInClusters(t *testing.T) { runReceipts(t, "follower", "shards") }
