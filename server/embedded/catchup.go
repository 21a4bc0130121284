package embedded

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// rulesUnknownReason explains why this node does not know yet whether the current revision contains rules. It
// returns "" once the node has caught up with a leader, and keeps returning "" in later outages. A sidecar behaves
// the same way with its upstream.
func (s *Server) rulesUnknownReason() string {
	if s.upstream != nil {
		return s.upstream.Uninformed()
	}
	if s.group == nil || s.caughtUp.Load() {
		return ""
	}
	status := s.group.Status() // do not use Ready: a node can be caught up before it is a voter
	behind := func(n store.ClusterNode) bool { return n.ServerID == status.ServerID && n.CatchingUp }
	if !status.Serving || slices.ContainsFunc(status.Nodes, behind) || status.FormatLevel == 0 || s.info.Asker.Exclusion() != "" {
		return "this node has not caught up with a leader since its start"
	}
	s.caughtUp.Store(true)
	return ""
}

// rulesProvisionalReason explains why a new node's own rules may still be replaced by those of its cluster, or
// returns "". Checks based on such provisional rules must not wait for the node to join. If they waited, they would
// be decided under the cluster's revision, which may lack these rules and their policies.
func (s *Server) rulesProvisionalReason() string {
	if s.caughtUp.Load() || s.view.State().Current.Number > 0 {
		return ""
	}
	return s.rulesUnknownReason()
}

// awaitCaughtUp polls until the node has caught up, so that s.caughtUp is set even if no request arrives before the
// next outage.
func (s *Server) awaitCaughtUp() {
	for s.rulesUnknownReason() != "" {
		select {
		case <-time.After(time.Second):
		case <-s.stopping:
			return
		}
	}
}
