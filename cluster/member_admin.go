package cluster

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
)

const adminTimeout = rpc.Timeout

// adminError is an error for an operator. Nodes send it to each other.
type adminError = rpc.Error

var (
	errNotReady     = rpc.ErrNotReady
	errNoLeader     = rpc.ErrNoLeader
	errAdminDeposed = rpc.ErrDeposed

	errConcurrentChange error = &adminError{Text: "the nodes of the cluster have changed at the same moment: look at RAFT SERVER LIST, and try again", NoLead: true}
)

// adminErrorf makes an error for an operator, or for the log of another node.
func adminErrorf(format string, args ...any) error { return rpc.Errorf(format, args...) }

// toAdminError words an error of Raft about a change of the members.
func toAdminError(err error) error {
	switch {
	case err == nil:
		return nil
	case isNotApplied(err):
		return errAdminDeposed
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return &adminError{Text: "the leadership was lost before the change was committed: look at RAFT SERVER LIST", Unclear: true}
	}
	return &adminError{Text: err.Error()}
}

// adminCommand is an operator's command to the leader.
type adminCommand struct {
	Do   string `json:"do"`
	ID   string `json:"id,omitempty"` // name of a node, or its whole ID in Raft
	Addr string `json:"addr,omitempty"`
}

// Add adds a node without a vote: it copies the state, and gets its vote when it has caught
// up. It must be running, at its Raft address, with an empty folder.
func (g *Group) Add(node, addr string) error {
	return g.runAdminCommand(adminCommand{"add", node, addr})
}

// Remove takes a node out of the cluster.
func (g *Group) Remove(node string) error { return g.runAdminCommand(adminCommand{"remove", node, ""}) }

// Promote lets a node vote.
func (g *Group) Promote(node string) error {
	return g.runAdminCommand(adminCommand{"promote", node, ""})
}

// Demote takes a node's vote. It goes on copying the state, and gets no vote until Promote.
func (g *Group) Demote(node string) error { return g.runAdminCommand(adminCommand{"demote", node, ""}) }

// Transfer hands the leadership over to a node; empty: to the most up to date.
func (g *Group) Transfer(node string) error {
	return g.runAdminCommand(adminCommand{"transfer", node, ""})
}

// Reset empties the whole cluster and forgets the latest time seen.
func (g *Group) Reset() error { return g.runAdminCommand(adminCommand{Do: "reset"}) }

// runAdminCommand has the leader execute a command.
func (g *Group) runAdminCommand(c adminCommand) error {
	if !g.isReady() {
		return errNotReady
	}
	ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
	defer cancel()
	r := g.leader()
	switch {
	case r.self:
		return g.executeAdminCommand(ctx, c)
	case r.peer == "":
		return &adminError{Text: g.noLeaderReason(), NoLead: true}
	}
	err := g.callLeader(ctx, r.addr, string(r.peer), rpc.KindAdmin, c)
	switch {
	case err == nil, errors.As(err, new(*adminError)):
		return err
	case errors.Is(err, port.ErrNotSent):
		return &adminError{Text: "the leader cannot be reached: " + err.Error(), NoLead: true}
	}
	return &adminError{Text: "the leader has not answered: " + err.Error(), Unclear: true}
}

// executeAdminCommand executes a command as the leader.
func (g *Group) executeAdminCommand(ctx context.Context, c adminCommand) error {
	if g.term.Load() == 0 {
		return errNoLeader
	}
	switch c.Do {
	case "add":
		return g.addNodeByName(ctx, c.ID, c.Addr)
	case "transfer":
		return g.transferLeadership(ctx, c.ID)
	case "reset":
		return g.propose(ctx, state.ResetAll, nil)
	}
	config := g.latestConfiguration()
	s, err := g.findMember(c.ID)
	if err != nil {
		for id, m := range g.state.View().Members {
			if c.Do == "remove" && m.Replaced && m.Node == c.ID {
				return g.propose(ctx, state.ForgetMember, id) // it has lost its folder, and is no longer reported as missing
			}
		}
		return err
	}
	switch c.Do {
	case "remove":
		if err := g.checkQuorumWithout(s, config); err != nil {
			return err
		}
		return g.changeMembership(config, raft.RemoveServer, s.ID, "")
	case "promote":
		if err := g.setDemoted(ctx, s.ID, false); err != nil {
			return err
		}
		return g.changeMembership(config, raft.AddVoter, s.ID, s.Address)
	case "demote":
		if err := g.checkQuorumWithout(s, config); err != nil {
			return err
		}
		if err := g.setDemoted(ctx, s.ID, true); err != nil {
			return err
		}
		return g.changeMembership(config, raft.DemoteVoter, s.ID, "")
	}
	return adminErrorf("the leader does not know how to %q: do all nodes run the same version?", c.Do)
}

// addNodeByName adds the node that answers at an address, if it has that name.
func (g *Group) addNodeByName(ctx context.Context, node, addr string) error {
	n, err := g.probeNode(ctx, addr, "")
	switch {
	case err != nil:
		return adminErrorf("no node answers at %s: it must be running, and the address be that of its Raft port: %v", addr, err)
	case n.Node != node:
		return adminErrorf("the node at %s is %s, not %s", addr, n.Node, node)
	case n.Cluster != "" && n.Cluster != g.currentClusterID():
		return adminErrorf("node %s at %s is part of another cluster: check the address. Only a node without data can be added", node, addr)
	case n.Import:
		return adminErrorf("node %s at %s has a state of its own: check the address. Only a node without data can be added", node, addr)
	}
	return g.addNode(ctx, joinRequest{n.ID, n.Node, addr, n.Level, n.Durability})
}
