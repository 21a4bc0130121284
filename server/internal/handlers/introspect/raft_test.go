package introspect

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// TestANodeWithoutItsVoteIsNotReady, and what is not known of a node is not told.
func TestANodeWithoutItsVoteIsNotReady(t *testing.T) {
	for _, x := range []struct {
		node  store.ClusterNode
		line  string
		ready bool
	}{
		{store.ClusterNode{Voter: true, Leader: true, Alive: true}, "role=leader,alive=1,contact_ms=0", true},
		{store.ClusterNode{Voter: true, Alive: true}, "role=voter,alive=1,contact_ms=0", true},
		{store.ClusterNode{Voter: true, Alive: true, CatchingUp: true}, "catching_up=1", false},
		{store.ClusterNode{Alive: true}, "role=joining,alive=1,contact_ms=0", false},
		{store.ClusterNode{Held: true, Alive: true}, "role=non-voter,alive=1,contact_ms=0", true},
		{store.ClusterNode{Voter: true, Contact: 3 * time.Second}, "role=voter,alive=0,contact_ms=3000", true},
		{store.ClusterNode{Voter: true, Contact: -1}, "role=voter,alive=unknown,contact_ms=-1", true},
	} {
		x.node.ServerID = "n1.a"
		s := store.ClusterStatus{ServerID: "n1.a", Serving: true, Nodes: []store.ClusterNode{{ServerID: "n2.b"}, x.node}}
		var w infoWriter
		w.writeClusterStatus("", s)
		if got := w.String(); !strings.Contains(got, x.line) {
			t.Errorf("%+v is told as %s, want %s", x.node, got, x.line)
		}
		if ready, why := s.Ready(); ready != x.ready || ready != (why == "") {
			t.Errorf("%+v is ready: %v, %q", x.node, ready, why)
		}
	}
	if ready, why := (&store.ClusterStatus{Why: "no leader"}).Ready(); ready || why != "no leader" {
		t.Errorf("without a leader it is ready: %v, %q", ready, why)
	}
}
