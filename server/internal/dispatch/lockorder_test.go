package dispatch

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// A cluster's Nodes waits for the log entry that is being applied, and that waits for stripes.
func TestNoShardIsLockedWhileNodesAreCounted(t *testing.T) {
	n := newNode(t, policy.FailLocal, "POLICY SET api 30 30/m", "OVERRIDE SET api bob OPEN")
	n.Nodes = func() int {
		applied := make(chan struct{})
		go func() { n.ks.Stats(n.now); close(applied) }()
		select {
		case <-applied:
		case <-time.After(10 * time.Second):
			t.Error("deadlock")
		}
		return 3
	}
	if d, _, err := n.Enforce([]Limit{{Policy: []byte("api"), Key: []byte("alice"), Cost: 1}}); d.Mode() != "local" {
		t.Errorf("%+v, %v", d, err)
	}
}
