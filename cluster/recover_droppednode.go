package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/engine/grid"
)

// recoveryWatch detects that another voter has run a quorum recovery that dropped this node. This prevents a split
// brain: the dropped nodes may still form a quorum of the old cluster, behind the same load balancer.
type recoveryWatch struct {
	reason atomic.Pointer[string] // why this node must not serve; nil unless it was dropped
}

// watch periodically probes the voters that are not known to be alive. It ends when it finds a voter that has run a
// quorum recovery without this node. The first round of probes runs before any election.
//
// A recovered voter has its old Raft ID but a new cluster ID. Nothing else changes a data directory's cluster ID.
func (s *recoveryWatch) watch(g *Group, calls port.Foreign) {
	select {
	case <-g.ctx.Done():
		return
	case <-g.ready:
	}
	for {
		ids := map[string]string{} // Raft IDs by address
		var addrs []string
		for _, n := range g.nodeStatuses(nil, g.latestConfiguration(), g.raft.State() == raft.Leader) {
			if n.Voter && !n.Alive {
				ids[n.Addr], addrs = n.ServerID, append(addrs, n.Addr)
			}
		}
		found, _ := peer.ProbeAll(addrs, func(addr string) (peer.Info, error) { return peer.Probe(g.ctx, calls, addr, ids[addr]) })
		recovered := func(n peer.Info) bool {
			return n.Member && n.Cluster != g.currentClusterID() && !n.HasMember(string(g.id))
		}
		if i := slices.IndexFunc(found, recovered); i >= 0 {
			reason := droppedNodeReason(found[i].Node, g.cfg.NodeID, g.cfg.Clients)
			s.reason.Store(&reason)
			g.log.Error("this node was dropped by a quorum recovery and has stopped serving clients", "why", reason)
			g.signalChange()
			return
		}
		select {
		case <-g.ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), g.cfg.ElectionTimeout)):
		}
	}
}

// droppedNodeReason returns the operator's instructions for a dropped node. They start with a backup, because a
// lagging survivor may lack usage that only the dropped nodes have.
func droppedNodeReason(survivor, node string, clients []string) string {
	from := "ADDR"
	if len(clients) > 0 {
		from = clients[0]
	}
	return fmt.Sprintf("node %[1]s has recovered the cluster from a quorum loss without this node, %[2]s, which may have usage that %[1]s lacks. "+
		"First back up this node: stint backup %[2]s.backup --from %[3]s. Then either restore the backup as a new cluster, or keep the recovered cluster: "+
		"stop %[2]s, move its data directory away and start it again", survivor, node, from)
}
