package cluster

import "github.com/stint-dev/stint/engine/store"

// Serving reports whether this node can currently serve batches, either as the leader or by forwarding them.
func (g *Group) Serving() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	excluded, _ := g.Excluded()
	return !g.closing && g.failure() == nil && excluded == "" && g.route != leaderRoute{} && g.leaderProblem(g.route) == ""
}

// leaderProblem returns why the leader identified by r decides nothing for this node, or "".
func (g *Group) leaderProblem(r leaderRoute) string {
	if r.self && g.isLeaderBlockedByDisk() {
		return g.cfg.NodeID + " is " + store.WaitDisk.Describe() + ", and cannot lead"
	}
	if g.reachability.isUnreachable(r) {
		return unreachableLeaderReason(r)
	}
	return g.leaderStallReason(r)
}

// isLeaderBlockedByDisk reports whether the disk of a serving leader hangs, or delays the end of a lost leadership. The
// route changes only when the proposer and Raft's leader loop have ended, and both wait for the disk.
func (g *Group) isLeaderBlockedByDisk() bool {
	return g.disk.isHung() || (!g.isElected() && g.waits.ownWait() == store.WaitDisk)
}

// Excluded returns the reason why this running node must not serve clients, such as its removal or a split brain.
// The results are empty for a normal member, even if the cluster has lost its quorum. Excluded takes no lock.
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

// recordProblem records why this node cannot work with its cluster, and logs the reason if it has changed. An empty
// reason clears the problem.
func (g *Group) recordProblem(reason string) {
	if reason == "" {
		g.problem.Store(nil)
	} else if was := g.problem.Swap(&reason); was == nil || *was != reason {
		g.log.Warn("this node has a cluster membership or connectivity problem", "why", reason)
	}
}

// noLeaderReason returns the most specific known explanation of why this node has no leader.
func (g *Group) noLeaderReason() string {
	if _, reason := g.Excluded(); reason != "" {
		return reason
	}
	if reason := g.problem.Load(); reason != nil {
		return *reason
	}
	if waits := g.waits.describeWaits(); waits != "" {
		return "no leader is known: " + waits
	}
	return errNoLeader.Error()
}
