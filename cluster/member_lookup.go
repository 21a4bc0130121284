package cluster

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
)

// latestConfiguration returns this node's latest Raft configuration, which may not be committed yet.
func (g *Group) latestConfiguration() raft.Configuration {
	return g.raft.GetConfiguration().Configuration()
}

// findMember looks up a member by node name or full Raft ID.
func (g *Group) findMember(id string) (raft.Server, error) {
	var names []string
	for _, s := range g.latestConfiguration().Servers {
		if string(s.ID) == id || identity.NodeName(string(s.ID)) == id {
			return s, nil
		}
		names = append(names, identity.NodeName(string(s.ID)))
	}
	return raft.Server{}, adminErrorf("the cluster has no node %q: its nodes are %s", id, strings.Join(names, ", "))
}

// addressOf is the address of a member's Raft port.
func (g *Group) addressOf(s raft.Server) string {
	if addr, ok := g.discoveredAddrs.Load(s.ID); ok {
		return addr.(string)
	}
	return peer.TrimID(string(s.Address))
}

// knownAddrs returns the addresses at which other nodes may be.
func (g *Group) knownAddrs() []string {
	join, _ := g.cfg.Port.seedAddrs()
	addrs := slices.Clone(join)
	for _, s := range g.latestConfiguration().Servers {
		if s.ID != g.id {
			addrs = append(addrs, string(s.Address))
		}
	}
	return addrs
}
