package cluster

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/splitbrain"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// splitBrainHost implements [splitbrain.Host] for a Group.
type splitBrainHost struct{ g *Group }

func (h splitBrainHost) Side() splitbrain.Side {
	g := h.g
	s := splitbrain.Side{Addr: g.addr(), Listed: g.cfg.Port.declaredMembers()}
	switch {
	case g.dropped.reason.Load() != nil: // recoveryWatch already reports this split brain, with more specific advice
	case !g.isReady():
		s.Waiting = g.currentClusterID() == "" && g.hasImport()
	default:
		config := g.latestConfiguration()
		_, leader := g.raft.LeaderWithID()
		s.Cluster = g.currentClusterID()
		s.HasLeader = leader != ""
		for _, n := range g.nodeStatuses(nil, config, g.raft.State() == raft.Leader)[:len(config.Servers)] {
			if n.ServerID == string(g.id) {
				n.Addr = s.Addr // the Raft configuration may still have this node's old address
			}
			s.Members = append(s.Members, state.Server{ID: n.ServerID, Addr: n.Addr})
			if n.Alive {
				s.Alive = append(s.Alive, n.Addr)
			}
		}
	}
	s.ByJoin = s.Listed == nil
	if s.ByJoin { // --join may list only some of the members
		s.Listed = peer.SortedSet(slices.Concat(g.cfg.Port.Join, peer.Addrs(s.Members), []string{s.Addr}))
	}
	return s
}
