package cluster

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
)

// config is the newest list of nodes that this one has, committed or not.
func (g *Group) config() raft.Configuration { return g.raft.GetConfiguration().Configuration() }

// member finds a member by its name, or by its whole ID in Raft.
func (g *Group) member(id string) (raft.Server, error) {
	var names []string
	for _, s := range g.config().Servers {
		if string(s.ID) == id || identity.NodeName(string(s.ID)) == id {
			return s, nil
		}
		names = append(names, identity.NodeName(string(s.ID)))
	}
	return raft.Server{}, refuse("the cluster has no node %q: its nodes are %s", id, strings.Join(names, ", "))
}

// addressOf is the address of a member's Raft port.
func (g *Group) addressOf(s raft.Server) string {
	if addr, ok := g.moved.Load(s.ID); ok {
		return addr.(string)
	}
	return peer.TrimID(string(s.Address))
}

// knownAddrs returns the addresses at which other nodes may be.
func (g *Group) knownAddrs() []string {
	join, _ := g.cfg.Port.seeds()
	addrs := slices.Clone(join)
	for _, s := range g.config().Servers {
		if s.ID != g.id {
			addrs = append(addrs, string(s.Address))
		}
	}
	return addrs
}
