package cluster

import (
	"context"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// peerCalls returns the RPC client for peers, or nil if this node has no Raft port.
func (g *Group) peerCalls() Calls { return g.calls }

// Tell broadcasts a message to the Config.Heard callback of all other nodes in all shards. Delivery is best effort:
// an unreachable node never gets the message.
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

// callJSON sends a JSON RPC to addr and decodes the response into reply; see rpc.CallJSON. to is the expected Raft
// ID of the receiver, or empty to accept any node.
func (g *Group) callJSON(ctx context.Context, addr, to string, kind uint8, request, reply any) error {
	return rpc.CallJSON(ctx, g.calls, addr, to, kind, request, reply)
}

// sendControlRPC sends an RPC whose reply is empty on success. If the receiver rejects the request, the error is an
// *adminError.
func (g *Group) sendControlRPC(ctx context.Context, addr, id string, kind uint8, request any) error {
	var rejection *adminError
	if err := g.callJSON(ctx, addr, id, kind, request, &rejection); err != nil || rejection == nil {
		return err
	}
	return rejection
}
