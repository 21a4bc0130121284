package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// relocate records a member's new address. The member must answer there with its ID, which only its own
// folder has. If it also answers at its old address, its folder was copied, and two nodes with one ID would
// vote twice.
func (g *Group) relocate(ctx context.Context, s raft.Server, addr string) error {
	if string(s.Address) == addr {
		g.moved.Delete(s.ID)
		return nil
	}
	node := identity.NodeName(string(s.ID))
	if s.ID != g.id {
		if _, err := g.probeNode(ctx, addr, s.ID); err != nil {
			return refuse("the leader does not reach node %s at %s: is --raft-advertise right, and the port open? %v", node, addr, err)
		}
		n, err := g.probeNode(ctx, g.addressOf(s), s.ID)
		if (err == nil && n.Addr != addr) || (err != nil && !g.silent(s.ID)) {
			return refuse("node %s was alive at %s a moment ago: it cannot move to %s while it is; if its folder was copied, only one of the two may run", node, g.addressOf(s), addr)
		}
	}
	// Raft allows each address only once, and nodes may have exchanged theirs.
	for _, other := range g.config().Servers {
		if other.ID == s.ID || string(other.Address) != addr {
			continue
		}
		if g.addressOf(other) == addr && !g.silent(other.ID) {
			return refuse("the address %s belongs to node %s", addr, identity.NodeName(string(other.ID)))
		}
		if err := g.setAddress(other.ID, "unknown#"+string(other.ID)); err != nil { // until it reports its address
			return err
		}
	}
	if err := g.setAddress(s.ID, addr); err != nil {
		return err
	}
	g.moved.Delete(s.ID)
	g.log.Info("a node has another address", "node", node, "addr", addr, "before", peer.TrimID(string(s.Address)))
	return nil
}

// setAddress changes the address of a member. If the node was removed meanwhile, it stays removed.
func (g *Group) setAddress(id raft.ServerID, addr string) error {
	config := g.config()
	if _, err := g.member(string(id)); err != nil {
		return err
	}
	return g.change(config, raft.AddNonvoter, id, raft.ServerAddress(addr))
}

// findOthers asks at all known addresses which node is there. Raft uses the addresses it finds, so that a
// cluster can elect a leader after all its nodes have moved. If there is a leader that does not reach this
// node, it is told the new address.
func (g *Group) findOthers() {
	all, missing := g.probe(g.knownAddrs())
	found := slices.DeleteFunc(slices.Clone(all), func(n peer.Info) bool {
		return !n.Member || n.Cluster != g.cluster() || n.ID == string(g.id)
	})
	for _, n := range found {
		s, _ := g.member(n.ID)
		if slices.ContainsFunc(found, func(o peer.Info) bool { return o.ID == n.ID && o.ProbedAddr == string(s.Address) }) {
			g.moved.Delete(s.ID) // anything else with its ID is a copy
		} else {
			g.moved.Store(raft.ServerID(n.ID), n.ProbedAddr)
		}
	}
	leader, addr := peer.FindLeader(found)
	if leader == "" || leader == string(g.id) {
		g.noteTrouble(cmp.Or(versionConflict(missing), g.noMajority(all, missing)))
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
	defer cancel()
	var a reportReply
	if err := g.ask(ctx, addr, leader, rpc.KindReport, g.self(), &a); err != nil || g.Serving() {
		return
	}
	if a.Refused == nil {
		g.noteTrouble(fmt.Sprintf("the leader, %s, has not reached this node at %s yet: if that lasts, is the address right (--raft-advertise), and can %s connect to it?", identity.NodeName(leader), g.addr(), identity.NodeName(leader)))
	} else if why := a.trouble(); why != "" {
		g.noteTrouble(why)
	}
}

// noMajority names the missing voters if the others are too few to elect a leader. all are the nodes that
// have answered; unanswered says why the others have not.
func (g *Group) noMajority(all []peer.Info, unanswered map[string]error) string {
	config := g.config()
	var missing []string
	for _, s := range config.Servers {
		if s.Suffrage != raft.Voter || s.ID == g.id || slices.ContainsFunc(all, func(n peer.Info) bool { return n.ID == string(s.ID) }) {
			continue
		}
		node, why := identity.NodeName(string(s.ID)), "does not answer"
		refused := new(port.RefusedError)
		switch {
		case slices.ContainsFunc(all, func(n peer.Info) bool { return n.Node == node && !n.Member }):
			why = "has lost its folder"
		case errors.As(unanswered[g.addressOf(s)], &refused) && refused.Code == port.WrongCluster:
			why = "is part of another cluster"
		case errors.As(unanswered[g.addressOf(s)], &refused) && refused.Code == port.SingleServer:
			why = "runs as a single server"
		}
		missing = append(missing, fmt.Sprintf("%s at %s %s", node, g.addressOf(s), why))
	}
	if n := len(peer.Voters(config)); n > 0 && 2*len(missing) >= n {
		return fmt.Sprintf("no leader can be elected, because %d of %d voters are missing: %s", len(missing), n, strings.Join(missing, ", "))
	}
	return ""
}
