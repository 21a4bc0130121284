package embedded

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// rulesUnknownReason says why this node cannot know whether a revision has rules, or "". A cluster node knows once it has caught
// up with a leader. Like a sidecar, it goes by what it knows in a later outage.
func (s *Server) rulesUnknownReason() string {
	if s.upstream != nil {
		return s.upstream.Uninformed()
	}
	if s.group == nil || s.caughtUp.Load() {
		return ""
	}
	status := s.group.Status() // a node that has caught up need not have its vote yet
	behind := func(n store.ClusterNode) bool { return n.ServerID == status.ServerID && n.CatchingUp }
	if !status.Serving || slices.ContainsFunc(status.Nodes, behind) || status.FormatLevel == 0 || s.info.Asker.Exclusion() != "" {
		return "this node has not caught up with a leader since its start"
	}
	s.caughtUp.Store(true)
	return ""
}

// rulesProvisionalReason says why a new node's own rules must not reach its cluster yet, or "". A request that waited for the node to
// join would meet the policies of a revision that need not have these rules.
func (s *Server) rulesProvisionalReason() string {
	if s.caughtUp.Load() || s.view.State().Current.Number > 0 {
		return ""
	}
	if level := s.group.FormatLevel(); level > 0 && level < policy.RevisionsLevel { // until the upgrade ends, its own rules count
		return ""
	}
	return s.rulesUnknownReason()
}

// awaitCaughtUp is the goroutine that notes when the node has caught up, even if no request asks before the next outage.
func (s *Server) awaitCaughtUp() {
	for s.rulesUnknownReason() != "" {
		select {
		case <-time.After(time.Second):
		case <-s.stopping:
			return
		}
	}
}
