package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/grid"
)

// A new node joins as a non-voter and replicates the state. The leader promotes it once it has stayed within
// promoteWithin entries of the leader's log for the duration promoteAfter. A voter that lags far behind would only
// delay commits.
const (
	promoteWithin    = 1000
	promoteAfter     = 5 * time.Second
	maintainInterval = 250 * time.Millisecond
)

// changeMembership applies a Raft configuration change, provided that the current configuration still equals
// config. Acting on a stale configuration could re-add a node that was just removed.
func (g *Group) changeMembership(config raft.Configuration, to raft.ConfigurationChangeCommand, id raft.ServerID, addr raft.ServerAddress) error {
	g.changing <- struct{}{}
	defer func() { <-g.changing }()
	if !slices.Equal(config.Servers, g.latestConfiguration().Servers) {
		return errConcurrentChange
	}
	var f raft.IndexFuture
	switch to {
	case raft.AddVoter:
		f = g.raft.AddVoter(id, addr, 0, adminTimeout)
	case raft.AddNonvoter: // for an existing voter, this only updates the address
		f = g.raft.AddNonvoter(id, addr, 0, adminTimeout)
	case raft.DemoteVoter:
		f = g.raft.DemoteVoter(id, 0, adminTimeout)
	case raft.RemoveServer:
		f = g.raft.RemoveServer(id, 0, adminTimeout)
	}
	return toAdminError(g.awaitFuture(f))
}

// checkQuorumWithout returns an error if removing or demoting s would leave too few live voters for a quorum. The
// cluster could then commit nothing, not even the reverse change.
func (g *Group) checkQuorumWithout(s raft.Server, config raft.Configuration) error {
	alive, others := 0, 0
	for _, id := range peer.Voters(config) {
		if id == s.ID {
			continue
		}
		others++
		if id == g.id || (!g.isUnresponsive(id) && !g.acks.lastAck(id).unreachable) {
			alive++
		}
	}
	switch node := identity.NodeName(string(s.ID)); {
	case s.Suffrage != raft.Voter || 2*alive > others:
		return nil
	case others == 0:
		return adminErrorf("%s is the only voter: it cannot be removed or demoted", node)
	default:
		return adminErrorf("removing or demoting %s would leave no majority: %d of the %d other voters are alive; start or remove the dead voters first", node, alive, others)
	}
}

// setDemoted sets or clears a member's replicated Hold flag, which prevents automatic promotion to voter.
func (g *Group) setDemoted(ctx context.Context, id raft.ServerID, on bool) error {
	m, ok := g.state.View().Members[string(id)]
	if !ok {
		m = state.Member{ID: string(id), Node: identity.NodeName(string(id)), MaxLevel: 1}
	}
	if m.Hold == on {
		return nil
	}
	m.Hold = on
	return g.propose(ctx, state.SetMember, m)
}

// maintainMembership is the leader's goroutine that promotes non-voters, deletes the records of departed nodes, and
// raises the format level.
func (g *Group) maintainMembership(ctx context.Context) {
	keptUp := map[raft.ServerID]time.Time{} // for each non-voter, the time since which it has kept up
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), maintainInterval)):
		}
		if s, err := g.findMember(string(g.id)); err == nil {
			_ = g.updateMemberAddress(ctx, s, g.addr())
		}
		// Failed steps are retried on the next tick.
		g.publishCertExpiry(ctx)
		g.publishClusterAddr(ctx)
		config, v := g.latestConfiguration(), g.state.View()
		if g.promoteCaughtUpNode(config, v, keptUp) && g.forgetDepartedMembers(ctx, config, v) {
			g.raiseFormatLevel(ctx, config, v)
		}
	}
}

// promoteCaughtUpNode promotes at most one non-voter that has kept up for promoteAfter. It returns false if it
// attempted a promotion, because config may then be stale.
func (g *Group) promoteCaughtUpNode(config raft.Configuration, v state.View, keptUp map[raft.ServerID]time.Time) bool {
	last := g.raft.LastIndex()
	for _, s := range config.Servers {
		a, since := g.acks.lastAck(s.ID), keptUp[s.ID]
		switch {
		case s.Suffrage == raft.Voter, v.Members[string(s.ID)].Hold,
			a.seen.IsZero(), time.Since(a.seen) > g.cfg.ElectionTimeout, a.lastLog+promoteWithin < last:
			delete(keptUp, s.ID)
		case since.IsZero():
			keptUp[s.ID] = time.Now()
		case time.Since(since) >= promoteAfter:
			delete(keptUp, s.ID)
			if g.isLeaving(s) {
				continue
			}
			if err := g.changeMembership(config, raft.AddVoter, s.ID, s.Address); err != nil {
				g.log.Warn("a node that has caught up could not be made a voter; retrying", "node", identity.NodeName(string(s.ID)), "error", err)
			} else {
				g.log.Info("a node has caught up and was promoted to voter", "node", identity.NodeName(string(s.ID)))
			}
			return false
		}
	}
	return true
}

// isLeaving reports whether a node is stopping or unreachable, and so may be leaving the cluster. Promoting two
// such nodes could cost the cluster its quorum. Without a members file, isLeaving returns false.
func (g *Group) isLeaving(s raft.Server) bool {
	if g.cfg.Port.declaredMembers() == nil {
		return false
	}
	n, err := g.probeNode(g.ctx, g.addressOf(s), s.ID)
	return err != nil || n.Stopping
}

// forgetDepartedMembers deletes the records of nodes that are no longer in config, and returns false if that fails.
// The record of a wiped node is kept, so that the node is reported as missing until its replacement has joined.
func (g *Group) forgetDepartedMembers(ctx context.Context, config raft.Configuration, v state.View) bool {
	present := map[string]bool{} // keyed by both Raft ID and node name
	for _, s := range config.Servers {
		present[string(s.ID)], present[identity.NodeName(string(s.ID))] = true, true
	}
	for id, m := range v.Members {
		if !present[id] && id != string(g.id) && (!m.Replaced || present[m.Node]) && g.propose(ctx, state.ForgetMember, id) != nil {
			return false
		}
	}
	return true
}

// addNode adds a node as a non-voter.
func (g *Group) addNode(ctx context.Context, r joinRequest) error {
	if g.term.Load() == 0 {
		return errNoLeader
	}
	v := g.state.View()
	if r.Level < v.Settings.Level {
		return adminErrorf("this cluster writes at format level %d, and node %s supports only up to %d: it needs a newer version of stint", v.Settings.Level, r.Node, r.Level)
	}
	if g.cfg.Port.membersFileOmits(r.Addr) {
		return adminErrorf("the members file of the leader, %s, does not list %s", g.cfg.NodeID, r.Addr)
	}
	config := g.latestConfiguration()
	var old *raft.Server
	for _, s := range config.Servers {
		switch {
		case string(s.ID) == r.ID:
			return g.updateMemberAddress(ctx, s, r.Addr)
		case identity.NodeName(string(s.ID)) == r.Node:
			old = &s
		case string(s.Address) == r.Addr:
			return adminErrorf("the address %s belongs to node %s", r.Addr, identity.NodeName(string(s.ID)))
		}
	}
	if old != nil {
		if err := g.removeWipedNode(ctx, *old, v.Members[string(old.ID)]); err != nil {
			return err
		}
		config.Servers = slices.DeleteFunc(slices.Clone(config.Servers), func(s raft.Server) bool { return s.ID == old.ID })
	}
	g.log.Info("adding a node as a non-voter; it will be promoted when it has caught up", "node", r.Node, "addr", r.Addr)
	g.acks.recordNewMember(raft.ServerID(r.ID))
	err := g.changeMembership(config, raft.AddNonvoter, raft.ServerID(r.ID), raft.ServerAddress(r.Addr))
	for _, before := range v.Members {
		if err == nil && before.Node == r.Node && before.Hold {
			return g.setDemoted(ctx, raft.ServerID(r.ID), true) // the node that it replaces was demoted, so keep it a non-voter
		}
	}
	return err
}

// removeWipedNode removes the old Raft ID of a node that has returned with an empty data directory. The node has
// forgotten its earlier votes, so the old ID must leave the configuration before the new ID joins.
func (g *Group) removeWipedNode(ctx context.Context, s raft.Server, m state.Member) error {
	node, config := identity.NodeName(string(s.ID)), g.latestConfiguration()
	if !g.isUnresponsive(s.ID) {
		return adminErrorf("a node named %s is already running at %s: give the new node another --node-id", node, s.Address)
	}
	// Mark the old record as replaced first, so that the node is still reported as missing if this leader fails
	// before adding the new ID.
	m.ID, m.Node, m.Addr, m.Replaced = string(s.ID), node, string(s.Address), true
	if err := g.propose(ctx, state.SetMember, m); err != nil {
		return err
	}
	g.log.Warn("a node has returned with an empty data directory: removing its old Raft ID and adding it as a new member", "node", node)
	return g.changeMembership(config, raft.RemoveServer, s.ID, "")
}
