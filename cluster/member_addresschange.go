package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
)

// updateMemberAddress records a member's new address. The member must reply there with its Raft ID, which is unique to
// its data directory. The change is rejected if the member is also alive at its old address: the directory must
// have been copied, and two nodes with one ID could vote twice.
func (g *Group) updateMemberAddress(ctx context.Context, s raft.Server, addr string) error {
	if string(s.Address) == addr {
		g.discoveredAddrs.Delete(s.ID)
		return nil
	}
	node := identity.NodeName(string(s.ID))
	if s.ID != g.id {
		if _, err := g.probeNode(ctx, addr, s.ID); err != nil {
			return adminErrorf("the leader cannot reach node %s at %s: check --raft-advertise, and that the port is open: %v", node, addr, err)
		}
		n, err := g.probeNode(ctx, g.addressOf(s), s.ID)
		if (err == nil && n.Addr != addr) || (err != nil && !g.isUnresponsive(s.ID)) {
			return adminErrorf("node %s was alive at %s a moment ago, so its address cannot change to %s yet; if its data directory was copied, run only one copy", node, g.addressOf(s), addr)
		}
	}
	// Raft requires unique addresses. Nodes may have swapped addresses, so first release addr from its previous
	// holder.
	for _, other := range g.latestConfiguration().Servers {
		if other.ID == s.ID || string(other.Address) != addr {
			continue
		}
		if g.addressOf(other) == addr && !g.isUnresponsive(other.ID) {
			return adminErrorf("the address %s belongs to node %s", addr, identity.NodeName(string(other.ID)))
		}
		if err := g.setAddress(other.ID, "unknown#"+string(other.ID)); err != nil { // a placeholder until that node reports its new address
			return err
		}
	}
	if err := g.setAddress(s.ID, addr); err != nil {
		return err
	}
	g.discoveredAddrs.Delete(s.ID)
	g.log.Info("a node's address has changed", "node", node, "addr", addr, "before", peer.TrimID(string(s.Address)))
	return nil
}

// setAddress changes the address of a member. If the node was removed meanwhile, it stays removed.
func (g *Group) setAddress(id raft.ServerID, addr string) error {
	config := g.latestConfiguration()
	if _, err := g.findMember(string(id)); err != nil {
		return err
	}
	return g.changeMembership(config, raft.AddNonvoter, id, raft.ServerAddress(addr))
}
