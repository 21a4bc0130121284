package cluster

import "github.com/stint-dev/stint/engine/store"

// Serving reports whether batches can be decided through this node now.
func (g *Group) Serving() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	excluded, _ := g.Excluded()
	return !g.closing && g.failure() == nil && excluded == "" && g.route != route{} && !g.leaderStuck(g.route)
}

// Excluded says why this node must serve no clients, although it runs. why is empty for a member, also for one that has
// no quorum. It takes no lock.
func (g *Group) Excluded() (kind store.Exclusion, why string) {
	if g.removal.removed.Load() {
		return store.ExcludedRemoved, whyRemoved(g.cfg.NodeID, g.addr())
	}
	if why := g.superseded.why.Load(); why != nil {
		return store.ExcludedRemoved, *why
	}
	if v := g.splitBrain.Verdict(); v.Outvoted {
		return store.ExcludedOutvoted, v.Text
	}
	if why := g.restoreWait.why(); why != "" {
		return store.ExcludedRestore, why
	}
	if why := g.shards.Wiped(); why != "" {
		return store.ExcludedWiped, why
	}
	return "", ""
}

// noteTrouble records what is wrong between this node and its cluster, and logs it if it is new. "" means
// that all is well.
func (g *Group) noteTrouble(why string) {
	if why == "" {
		g.trouble.Store(nil)
	} else if was := g.trouble.Swap(&why); was == nil || *was != why {
		g.log.Warn("something is wrong between this node and its cluster", "why", why)
	}
}

// whyNoLeader says why nothing can be decided while no leader is known.
func (g *Group) whyNoLeader() string {
	if _, why := g.Excluded(); why != "" {
		return why
	}
	if why := g.trouble.Load(); why != nil {
		return *why
	}
	return errNoLeader.Error()
}
