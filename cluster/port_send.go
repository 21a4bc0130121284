package cluster

import (
	"context"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// peerCalls returns nil if this node has no Raft port.
func (g *Group) peerCalls() Calls { return g.calls }

// Tell sends a message to all other nodes of all shards, which pass it to their Config.Heard. A node that cannot be reached
// now never gets it.
func (g *Group) Tell(message []byte) {
	if g.calls == nil || !g.isReady() {
		return
	}
	for _, s := range g.latestConfiguration().Servers {
		if s.ID != g.id {
			g.calls.Go(g.addressOf(s), string(s.ID), rpc.KindMessage, message, func([]byte, error) {})
		}
	}
	g.forEachOtherShardNode(func(_ int, n *store.ClusterNode) {
		g.siblings.Go(n.Addr, n.ServerID, rpc.KindMessage, message, func([]byte, error) {})
	})
}

// callJSON calls another node and reads its answer. An empty answer leaves answer unchanged. to is the ID of the
// node, or empty for any node at addr. If question is nil, there is no payload.
func (g *Group) callJSON(ctx context.Context, addr, to string, kind uint8, request, reply any) error {
	return rpc.CallJSON(ctx, g.calls, addr, to, kind, request, reply)
}

// callLeader asks a leader to do something. If it refuses, the error is an *adminError.
func (g *Group) callLeader(ctx context.Context, addr, id string, kind uint8, request any) error {
	var rejection *adminError
	if err := g.callJSON(ctx, addr, id, kind, request, &rejection); err != nil || rejection == nil {
		return err
	}
	return rejection
}
