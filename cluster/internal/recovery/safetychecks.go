package recovery

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// checkSelfIsMember returns an error if this node has no data or was removed. If members respond but have no
// leader, the error advises recovering on the member with the most up-to-date log.
func (p *Planner) checkSelfIsMember(others []responder) error {
	removed, err := identity.ReadMark(p.Log, identity.KeyRemoved)
	if member, _ := p.membership(p.ID); err != nil || (member && removed == "") {
		return err
	}
	reason := "this node is not a member of the cluster"
	if len(p.Members.Servers) == 0 {
		reason = "this node has no data"
	}
	members := slices.DeleteFunc(slices.Clone(others), func(n responder) bool { return !n.HasMember(n.ID) })
	if len(members) == 0 {
		return rpc.Errorf("%s, and no member responds: run stint recover on a member that still has its data, or restore a backup", reason)
	}
	if i := slices.IndexFunc(members, func(n responder) bool { return n.Leader != "" }); i >= 0 {
		return HasLeaderError(members[i].Leader)
	}
	best := slices.MaxFunc(members, func(a, b responder) int { return a.log.compare(b.log) })
	return rpc.Errorf("%s: run stint recover on %s at %s, which has the data", reason, best.Node, best.Addr)
}

// checkQuorumLost returns an error if the cluster has a leader or could elect one. This node counts towards the
// quorum even if it is stopped, unless it has diverged and therefore cannot start.
func (p *Planner) checkQuorumLost(others []responder) error {
	diverged, err := identity.ReadMark(p.Log, identity.KeyDiverged)
	if err != nil {
		return err
	}
	var present []string
	if _, voter := p.membership(p.ID); voter && diverged == "" {
		present = append(present, identity.NodeName(p.ID))
	}
	for _, n := range others {
		if n.Cluster != p.Cluster {
			continue
		}
		if n.Leader != "" {
			return HasLeaderError(n.Leader)
		}
		if _, voter := p.membership(n.ID); voter {
			present = append(present, n.Node)
		}
	}
	if all := len(peer.Voters(p.Members)); 2*len(present) > all {
		return rpc.Errorf("%d of %d voters (%s) still have their data and form a quorum, so the cluster needs no recovery: they will elect a leader once they are running and connected",
			len(present), all, strings.Join(peer.SortedSet(present), ", "))
	}
	return nil
}

// checkSurvivors returns an error if the request would cause a split brain, keep a node that has lost its data, or
// drop a reachable member. Dropping a reachable member is allowed if the operator named the survivors explicitly,
// and the member's log is not ahead of this node's log.
func (p *Planner) checkSurvivors(request *Request, others []responder, named bool) error {
	var dropped []responder
	var survivors []string
	for _, kept := range request.Keep {
		survivors = append(survivors, identity.NodeName(kept.ID))
	}
	for _, n := range others {
		member, _ := p.membership(n.ID)
		namesake := slices.ContainsFunc(p.Members.Servers, func(s raft.Server) bool { return identity.NodeName(string(s.ID)) == n.Node })
		switch {
		case namesake && n.Cluster != "" && n.Cluster != p.Cluster && n.Cluster != request.Cluster:
			return rpc.Errorf("%s is in another cluster, probably after a recovery with different survivors. If that recovery dropped this node, run stint status here for backup and rejoin instructions. Otherwise name the same survivors, or stop %[1]s", n.Node)
		case !member && slices.ContainsFunc(request.Keep, func(kept Survivor) bool { return identity.NodeName(kept.ID) == n.Node }):
			return rpc.Errorf("%s has lost its data, so it cannot be kept: leave it out, and it joins afterwards", n.Node)
		case member && !request.keepsNode(n.ID):
			dropped = append(dropped, n)
		}
	}
	if len(dropped) == 0 {
		return nil
	}
	for _, n := range dropped {
		survivors = append(survivors, n.Node)
	}
	all := strings.Join(peer.SortedSet(survivors), " ")
	switch best := slices.MaxFunc(dropped, func(a, b responder) int { return a.log.compare(b.log) }); {
	case best.log.compare(request.Log) > 0:
		return rpc.Errorf("%s at %s responds, and has a longer log than this node: run stint recover there, or keep it too by running stint recover %s on each of these nodes", best.Node, best.Addr, all)
	case !named:
		return rpc.Errorf("%s at %s responds, and has its data too: keep it by running stint recover %s on each of these nodes, or drop it with stint recover %s", best.Node, best.Addr, all, identity.NodeName(p.ID))
	}
	return nil
}

// membership reports whether a node is in the configuration, and whether it votes.
func (p *Planner) membership(id string) (member, voter bool) {
	i := slices.IndexFunc(p.Members.Servers, func(s raft.Server) bool { return string(s.ID) == id })
	return i >= 0, i >= 0 && p.Members.Servers[i].Suffrage == raft.Voter
}
