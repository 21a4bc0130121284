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

// adminError is an operator-facing error that can be sent between nodes.
type adminError = rpc.Error

var (
	errNotReady     = rpc.ErrNotReady
	errNoLeader     = rpc.ErrNoLeader
	errAdminDeposed = rpc.ErrDeposed

	errConcurrentChange error = &adminError{Text: "the cluster's membership was changed concurrently: check RAFT SERVER LIST, and try again", NoLead: true}
)

// adminErrorf formats an adminError, which is shown to an operator or logged by another node.
func adminErrorf(format string, args ...any) error { return rpc.Errorf(format, args...) }

// toAdminError converts a Raft error into an adminError that says whether the change may have been applied.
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
	ID   string `json:"id,omitempty"` // a node name or a full Raft ID
	Addr string `json:"addr,omitempty"`
}

// Add adds a node as a non-voter, which is promoted once it has caught up. The node must be running at the Raft
// address addr, with an empty data directory.
func (g *Group) Add(node, addr string) error {
	return g.runAdminCommand(adminCommand{"add", node, addr})
}

// Remove takes a node out of the cluster.
func (g *Group) Remove(node string) error { return g.runAdminCommand(adminCommand{"remove", node, ""}) }

// Promote makes a node a voter.
func (g *Group) Promote(node string) error {
	return g.runAdminCommand(adminCommand{"promote", node, ""})
}

// Demote makes a node a non-voter. The node keeps replicating, and stays a non-voter until Promote is called.
func (g *Group) Demote(node string) error { return g.runAdminCommand(adminCommand{"demote", node, ""}) }

// Transfer transfers leadership to the named node, or to the fastest voter if node is empty.
func (g *Group) Transfer(node string) error {
	return g.runAdminCommand(adminCommand{"transfer", node, ""})
}

// Reset deletes all data in the cluster and resets its latest timestamp.
func (g *Group) Reset() error { return g.runAdminCommand(adminCommand{Do: "reset"}) }

// runAdminCommand executes c on the leader, forwarding it if this node is a follower.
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
	err := g.sendControlRPC(ctx, r.addr, string(r.peer), rpc.KindAdmin, c)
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
				return g.propose(ctx, state.ForgetMember, id) // stop reporting a wiped node as missing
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
	return adminErrorf("the leader does not support the admin command %q: do all nodes run the same version?", c.Do)
}

// addNodeByName probes addr, checks that the node there has the expected name and no foreign data, and adds it.
func (g *Group) addNodeByName(ctx context.Context, node, addr string) error {
	n, err := g.probeNode(ctx, addr, "")
	switch {
	case err != nil:
		return adminErrorf("no node answers at %s: check that the node is running, and that this is its Raft address: %v", addr, err)
	case n.Node != node:
		return adminErrorf("the node at %s is %s, not %s", addr, n.Node, node)
	case n.Cluster != "" && n.Cluster != g.currentClusterID():
		return adminErrorf("node %s at %s is part of another cluster: check the address. Only a node without data can be added", node, addr)
	case n.Import:
		return adminErrorf("node %s at %s already has data: check the address. Only a node without data can be added", node, addr)
	}
	return g.addNode(ctx, joinRequest{n.ID, n.Node, addr, n.Level})
}
