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

// leaderRoute says where batches are decided.
type leaderRoute struct {
	self bool          // here
	peer raft.ServerID // by this node; empty if no leader is known
	addr string        // of its Raft port
}

// isLeadingOrElected reports whether this node decides, or is elected and about to.
func (g *Group) isLeadingOrElected(r leaderRoute) bool {
	return r.self || (r.peer == "" && g.isReady() && g.raft.State() == raft.Leader)
}

// leader returns where batches are decided now.
func (g *Group) leader() leaderRoute {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.route
}

// updateRoute finds out where batches are decided now, and sends waiting ones to a new leader.
func (g *Group) updateRoute() {
	defer g.dispatchWaiting()
	defer g.signalChange() // even if the route stays: the members may have changed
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
		g.restoreWait.end()
	}
	if r.peer != "" {
		g.discoveredAddrs.Clear() // the new leader's configuration counts
	}
	g.mu.Unlock()
}

// rediscoverPeers asks at all known addresses which node is there. Raft uses the addresses it finds, so that a
// cluster can elect a leader after all its nodes have moved. If there is a leader that does not reach this
// node, it is told the new address.
func (g *Group) rediscoverPeers() {
	all, missing := g.probeAll(g.knownAddrs())
	found := slices.DeleteFunc(slices.Clone(all), func(n peer.Info) bool {
		return !n.Member || n.Cluster != g.currentClusterID() || n.ID == string(g.id)
	})
	for _, n := range found {
		s, _ := g.findMember(n.ID)
		if slices.ContainsFunc(found, func(o peer.Info) bool { return o.ID == n.ID && o.ProbedAddr == string(s.Address) }) {
			g.discoveredAddrs.Delete(s.ID) // anything else with its ID is a copy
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
	if err := g.callJSON(ctx, addr, leader, rpc.KindReport, g.ownMemberRecord(), &a); err != nil || g.Serving() {
		return
	}
	if a.Refused == nil {
		g.recordProblem(fmt.Sprintf("the leader, %s, has not reached this node at %s yet: if that lasts, is the address right (--raft-advertise), and can %s connect to it?", identity.NodeName(leader), g.addr(), identity.NodeName(leader)))
	} else if reason := a.permanentProblem(); reason != "" {
		g.recordProblem(reason)
	}
}

// explainMissingQuorum names the missing voters if the others are too few to elect a leader. all are the nodes that
// have answered; unanswered says why the others have not.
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
			reason = "has lost its folder"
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
