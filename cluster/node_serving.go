package cluster

import "github.com/stint-dev/stint/engine/store"

// Serving reports whether batches can be decided through this node now.
func (g *Group) Serving() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	excluded, _ := g.Excluded()
	return !g.closing && g.failure() == nil && excluded == "" && g.route != leaderRoute{} && !g.isLeaderStuck(g.route)
}

// Excluded says why this node must serve no clients, although it runs. why is empty for a member, also for one that has
// no quorum. It takes no lock.
func (g *Group) Excluded() (kind store.Exclusion, why string) {
	if g.removal.removed.Load() {
		return store.ExcludedRemoved, removedNodeReason(g.cfg.NodeID, g.addr())
	}
	if reason := g.dropped.reason.Load(); reason != nil {
		return store.ExcludedRemoved, *reason
	}
	if v := g.splitBrain.Verdict(); v.Outvoted {
		return store.ExcludedOutvoted, v.Text
	}
	if reason := g.restoreWait.waitReason(); reason != "" {
		return store.ExcludedRestore, reason
	}
	if reason := g.shards.Wiped(); reason != "" {
		return store.ExcludedWiped, reason
	}
	return "", ""
}

// recordProblem records what is wrong between this node and its cluster, and logs it if it is new. "" means
// that all is well.
func (g *Group) recordProblem(reason string) {
	if reason == "" {
		g.problem.Store(nil)
	} else if was := g.problem.Swap(&reason); was == nil || *was != reason {
		g.log.Warn("something is wrong between this node and its cluster", "why", reason)
	}
}

// noLeaderReason says why nothing can be decided while no leader is known.
func (g *Group) noLeaderReason() string {
	if _, reason := g.Excluded(); reason != "" {
		return reason
	}
	if reason := g.problem.Load(); reason != nil {
		return *reason
	}
	return errNoLeader.Error()
}
