package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/engine/grid"
)

func removedNodeReason(node, addr string) string {
	return fmt.Sprintf("this node was removed from the cluster: to add it again, send RAFT SERVER ADD %s %s to a member", node, addr)
}

// removalWatch detects that this node has been removed from the cluster. The local log is not reliable for this: a
// removed node may never receive the entry that removes it, and a new node replays configurations from before it
// was added.
type removalWatch struct {
	removed atomic.Bool // also stored on disk, so that a restarted node knows it without asking its peers
}

func (m *removalWatch) load(log raft.StableStore) error {
	removed, err := identity.ReadMark(log, identity.KeyRemoved)
	m.removed.Store(removed != "")
	return err
}

// watch is the goroutine that rechecks this node's membership with its peers while the node has no leader, has a
// recorded problem, or is marked as removed.
func (m *removalWatch) watch(g *Group) {
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), reportInterval)):
		}
		r, was := g.leader(), m.removed.Load()
		if r != (leaderRoute{}) && !was && g.problem.Load() == nil { // g.problem is set if the leader rejects this node's report
			g.stoppedPeers.reset()
			continue
		}
		if removed, known := m.checkRemoved(g, r); known && removed != was {
			m.removed.Store(removed)
			var value []byte
			if removed {
				value = identity.EncodeMark("removed")
			}
			_ = g.disk.Set(identity.KeyRemoved, value) // on an error, Set has already fail-stopped the node
			g.signalChange()
		}
	}
}

// checkRemoved reports whether this node was removed. It consults the leader's configuration, or the local log if
// there is no leader. If known is false, removed is meaningless. Followers are used only to locate the leader,
// because they may not yet have the entry that added this node.
func (m *removalWatch) checkRemoved(g *Group, r leaderRoute) (removed, known bool) {
	if r.self {
		return false, true
	}
	addrs := g.knownAddrs()
	if r.addr != "" {
		addrs = append(addrs, r.addr)
	}
	foreign := func(n peer.Info) bool { return n.Cluster != g.currentClusterID() || n.ID == string(g.id) }
	found, failed := g.probeAll(addrs)
	found = slices.DeleteFunc(found, foreign)
	var expected []string // voters that a rolling update would restart, so not those that the members file omits
	config := g.latestConfiguration()
	for _, s := range config.Servers {
		if s.Suffrage == raft.Voter && !g.cfg.Port.membersFileOmits(string(s.Address)) {
			expected = append(expected, string(s.Address))
		}
	}
	g.stoppedPeers.recordProbes(found, failed, expected, (len(peer.Voters(config))+1)/2)
	if _, addr := peer.FindLeader(found); addr != "" && !slices.Contains(addrs, addr) {
		found, _ = g.probeAll([]string{addr})
	}
	listsThis := func(n peer.Info) bool { return n.HasMember(string(g.id)) }
	leaders := slices.DeleteFunc(found, func(n peer.Info) bool { return foreign(n) || n.Leader != n.ID || !n.HasMember(n.ID) })
	if len(leaders) > 0 {
		return !slices.ContainsFunc(leaders, listsThis), true
	}
	_, wasMember := g.state.View().Members[string(g.id)]
	return true, wasMember && !listsThis(g.localPeerInfo())
}
