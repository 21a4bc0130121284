package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// localPeerInfo returns this node's reply to a probe.
func (g *Group) localPeerInfo() peer.Info {
	n := peer.Info{
		ID: string(g.id), Node: g.cfg.NodeID, Addr: g.addr(), Cluster: g.currentClusterID(), Level: formatLevel(),
		Import: g.hasImport(), Stopping: g.stopping.Load(), Restoring: g.restoreWait.claimed.Load(),
	}
	if g.cfg.Port != nil {
		join, expect := g.cfg.Port.seedAddrs()
		n.Join, n.Expect, n.Declared = peer.SortedSet(join), expect, g.cfg.Port.declaredMembers()
	}
	n.AwaitsRestore = g.cfg.Port != nil && g.cfg.Port.AwaitRestore && n.Cluster == ""
	if g.isReady() {
		n.Hints = g.recentIPHints() // reads g.calls, which may be unset until the node is ready
		addr, id := g.raft.LeaderWithID()
		n.Member, n.Servers, n.Leader, n.LeaderAddr = true, state.Servers(g.latestConfiguration()), string(id), peer.TrimID(string(addr))
		n.Demoted = g.caughtUp.Load() && g.isDemoted() && !n.Stopping
	}
	return n
}

// probeAll requests the peer.Info of the node at each address. missing holds the error for each address that did
// not reply.
func (g *Group) probeAll(addrs []string) (found []peer.Info, missing map[string]error) {
	return peer.ProbeAll(addrs, func(addr string) (peer.Info, error) {
		if addr == g.addr() {
			return g.localPeerInfo(), nil
		}
		n, err := g.probeNode(g.ctx, addr, "")
		if err == nil && n.Addr != addr { // stale DNS may have left the pooled connection pointing at another node
			return g.probeOnNewConn(addr)
		}
		return n, err
	})
}

// probeOnNewConn probes whichever node is at addr, bypassing the pooled connection.
func (g *Group) probeOnNewConn(addr string) (n peer.Info, err error) {
	ctx, cancel := context.WithTimeout(g.ctx, peer.ProbeTimeout)
	defer cancel()
	reply, err := g.dialProbe(ctx, addr, "")
	if err == nil {
		err = json.Unmarshal(reply, &n)
	}
	return n, err
}

// probeNode requests the peer.Info of the node at addr. If id is not empty, the probe fails unless the node has
// that ID.
func (g *Group) probeNode(ctx context.Context, addr string, id raft.ServerID) (n peer.Info, err error) {
	ctx, cancel := context.WithTimeout(ctx, peer.ProbeTimeout)
	defer cancel()
	err = g.callJSON(ctx, addr, string(id), rpc.KindProbe, nil, &n)
	g.learnIPHints(n.Hints)
	return n, err
}

// versionConflictReason returns upgrade advice if any probe failed because of a protocol version mismatch, or "".
func versionConflictReason(failed map[string]error) string {
	for _, addr := range slices.Sorted(maps.Keys(failed)) {
		if refused := new(port.RefusedError); errors.As(failed[addr], &refused) && refused.Code == port.WrongVersion {
			return refused.Text
		}
	}
	return ""
}
