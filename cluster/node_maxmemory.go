package cluster

import (
	"context"
	"sync"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// ShareMaxMemory sets the memory limit, in bytes, on all other members. Only the leader's limit is enforced, but
// any member may become the leader. The leader is updated first, and if that fails, the other members are left
// unchanged. The limit is not stored in the Raft log, because it lasts only until a node restarts. An unreachable
// follower keeps its old limit, and a warning is logged.
func (g *Group) ShareMaxMemory(bytes int64) error {
	if g.calls == nil || !g.isReady() {
		return nil
	}
	if _, reason := g.Excluded(); reason != "" {
		return adminErrorf("%s", reason)
	}
	tell := func(addr, id string) error {
		ctx, cancel := context.WithTimeout(g.ctx, statsTimeout)
		defer cancel()
		return g.sendControlRPC(ctx, addr, id, rpc.KindMaxMemory, bytes)
	}
	leader := g.leader()
	if leader.peer != "" {
		if err := tell(leader.addr, string(leader.peer)); err != nil {
			return adminErrorf("the leader, %s, enforces maxmemory and has not confirmed the new value: send the command to the leader, whose address RAFT LEADER shows: %v", identity.NodeName(string(leader.peer)), err)
		}
	}
	var told sync.WaitGroup
	for _, s := range g.latestConfiguration().Servers {
		if s.ID == g.id || s.ID == leader.peer {
			continue
		}
		told.Go(func() {
			if err := tell(g.addressOf(s), string(s.ID)); err != nil {
				g.log.Warn("a node has not confirmed the new maxmemory: set it on that node, or the old limit applies if the node becomes the leader", "node", identity.NodeName(string(s.ID)), "error", err)
			}
		})
	}
	told.Wait()
	return nil
}

// handleMaxMemory serves rpc.KindMaxMemory.
func (g *Group) handleMaxMemory(bytes int64) error {
	if bytes < 0 {
		return adminErrorf("invalid memory limit %d: must not be negative", bytes)
	}
	g.cfg.Keyspace.SetMaxMemory(bytes)
	g.log.Info("maxmemory was set through another node", "bytes", bytes)
	return nil
}
