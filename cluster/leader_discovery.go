package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// leaderRoute identifies the leader that batches are routed to. The zero value means that no leader is known.
type leaderRoute struct {
	self bool          // this node is the leader and is serving
	peer raft.ServerID // the leader's ID, if another node leads
	addr string        // the Raft address of peer
}

// isLeadingOrElected reports whether this node is serving as the leader, or has been elected and is about to serve.
func (g *Group) isLeadingOrElected(r leaderRoute) bool {
	return r.self || (r.peer == "" && g.isReady() && g.raft.State() == raft.Leader)
}

// leader returns the current route to the leader.
func (g *Group) leader() leaderRoute {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.route
}

// updateRoute refreshes the route to the leader from Raft's state, and dispatches the waiting batches.
func (g *Group) updateRoute() {
	defer g.dispatchWaiting()
	defer g.signalChange() // signal even if the route is unchanged, because the membership may have changed
	g.mu.Lock()
	r := leaderRoute{self: g.term.Load() != 0}
	if addr, id := g.raft.LeaderWithID(); !r.self && id != g.id {
		r.peer, r.addr = id, peer.TrimID(string(addr))
	}
	if g.route == r {
		g.mu.Unlock()
		return
	}
	g.route = r
	g.problem.Store(nil)
	if r == (leaderRoute{}) {
		g.leaderlessSince = time.Now()
	} else {
		g.restoreWait.stopWaiting()
	}
	if r.peer != "" {
		g.discoveredAddrs.Clear() // the addresses in the new leader's configuration take precedence
	}
	g.mu.Unlock()
}

// rediscoverPeers probes all known addresses to learn where each member is now. Raft dials the discovered
// addresses, so a cluster can elect a leader even after all nodes have moved. If a leader exists but cannot reach
// this node, rediscoverPeers reports this node's address to it.
func (g *Group) rediscoverPeers() {
	all, missing := g.probeAll(g.knownAddrs())
	found := slices.DeleteFunc(slices.Clone(all), func(n peer.Info) bool {
		return !n.Member || n.Cluster != g.currentClusterID() || n.ID == string(g.id)
	})
	for _, n := range found {
		s, _ := g.findMember(n.ID)
		if slices.ContainsFunc(found, func(o peer.Info) bool { return o.ID == n.ID && o.ProbedAddr == string(s.Address) }) {
			g.discoveredAddrs.Delete(s.ID) // the member is at its configured address, so any other node with this ID is a clone
		} else {
			g.discoveredAddrs.Store(raft.ServerID(n.ID), n.ProbedAddr)
		}
	}
	leader, addr := peer.FindLeader(found)
	if leader == "" || leader == string(g.id) {
		g.recordProblem(cmp.Or(versionConflictReason(missing), g.explainMissingQuorum(all, missing)))
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
	defer cancel()
	var a reportReply
	err := g.callJSON(ctx, addr, leader, rpc.KindReport, g.ownMemberRecord(), &a)
	if g.Serving() {
		return
	}
	if err != nil {
		g.recordProblem(unreachableLeaderReason(leaderRoute{peer: raft.ServerID(leader), addr: addr}))
	} else if reason := a.permanentProblem(); reason != "" {
		g.recordProblem(reason)
	} else if g.waits.ownWait() != "" {
		g.recordProblem("") // the leader's requests may be queued behind that wait, which noLeaderReason names
	} else if a.Refused == nil || a.Refused.NoLead { // a stalled or slow leader replies as a non-leader
		g.recordProblem(fmt.Sprintf("the leader, %s, has not reached this node at %s yet: if this persists, check --raft-advertise, and that %s can connect to that address", identity.NodeName(leader), g.addr(), identity.NodeName(leader)))
	}
}

// explainMissingQuorum returns a message that names the missing voters, or "" if enough voters replied to elect a
// leader. all holds the successful probes, and unanswered holds the errors of the failed probes by address.
func (g *Group) explainMissingQuorum(all []peer.Info, unanswered map[string]error) string {
	config := g.latestConfiguration()
	var missing []string
	for _, s := range config.Servers {
		if s.Suffrage != raft.Voter || s.ID == g.id || slices.ContainsFunc(all, func(n peer.Info) bool { return n.ID == string(s.ID) }) {
			continue
		}
		node, reason := identity.NodeName(string(s.ID)), "does not answer"
		refused := new(port.RefusedError)
		switch {
		case slices.ContainsFunc(all, func(n peer.Info) bool { return n.Node == node && !n.Member }):
			reason = "has lost its data directory"
		case errors.As(unanswered[g.addressOf(s)], &refused) && refused.Code == port.WrongCluster:
			reason = "is part of another cluster"
		case errors.As(unanswered[g.addressOf(s)], &refused) && refused.Code == port.SingleServer:
			reason = "runs as a single server"
		}
		missing = append(missing, fmt.Sprintf("%s at %s %s", node, g.addressOf(s), reason))
	}
	if n := len(peer.Voters(config)); n > 0 && 2*len(missing) >= n {
		return fmt.Sprintf("no leader can be elected, because %d of %d voters are missing: %s", len(missing), n, strings.Join(missing, ", "))
	}
	return ""
}
