//go:build unix && slow

package cluster

import (
	"strings"
	"testing"
)

// TestEveryHistoryHasAnOrderWithSnapshotsAllTheTime has nodes that were away get a snapshot, and not the log.
func TestEveryHistoryHasAnOrderWithSnapshotsAllTheTime(t *testing.T) {
	smallSnapshots(t)
	everyHistory(t, 3, func(s scenario) bool { return s.small })
}

func TestEveryHistoryOfFiveNodesHasAnOrder(t *testing.T) {
	everyHistory(t, 5, func(s scenario) bool { return strings.HasPrefix(s.name, "leader-") || s.name == "one-way-cuts" })
}
