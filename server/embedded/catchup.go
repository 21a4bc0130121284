package embedded

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// rulesUnknownReason returns the reason why this node cannot know yet whether a revision contains rules, or "" if
// it does know. A cluster node knows once it has caught up with a leader. In later outages it keeps using that
// knowledge, as a sidecar does.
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

// rulesProvisionalReason returns the reason why a new node's own rules are still provisional, or "". Checks based
// on provisional rules must not wait for the node to join its cluster. They would then be decided under the
// cluster's revision, which may lack these rules and their policies.
func (s *Server) rulesProvisionalReason() string {
	if s.caughtUp.Load() || s.view.State().Current.Number > 0 {
		return ""
	}
	if level := s.group.FormatLevel(); level > 0 && level < policy.RevisionsLevel { // until the cluster is upgraded to revisions, each node's own rules apply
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
