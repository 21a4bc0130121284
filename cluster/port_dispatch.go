package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/engine/store"
)

// serveCall dispatches an RPC from another node. It must not block.
func (g *Group) serveCall(kind uint8, payload []byte, reply func([]byte)) {
	replyJSON := func(v any) {
		b, _ := json.Marshal(v)
		reply(b)
	}
	// serveAsync starts a goroutine for a handler that may block.
	serveAsync := func(f func(context.Context)) {
		g.readers.Go(func() {
			ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
			defer cancel()
			f(ctx)
		})
	}
	replyError := func(err error) {
		if err == nil {
			reply(nil)
		} else {
			replyJSON(rpc.ErrorOf(err))
		}
	}
	switch kind {
	case rpc.KindForward:
		g.runForwarded(payload, reply)
	case rpc.KindProbe:
		replyJSON(g.localPeerInfo())
	case rpc.KindWait:
		replyJSON(waitReply{g.waits.ownWait()})
	case rpc.KindPoll:
		replyJSON(g.failover.ServePoll(payload))
	case rpc.KindClock:
		serveAsync(func(context.Context) { replyJSON(g.clock.readLocal()) }) // readLocal blocks on the apply lock
	case rpc.KindJoin:
		serveAsync(func(ctx context.Context) {
			replyError(rpc.Decode(payload, func(r joinRequest) error { return g.addNode(ctx, r) }))
		})
	case rpc.KindReport:
		serveAsync(func(ctx context.Context) { replyJSON(g.handleMemberReport(ctx, payload)) })
	case rpc.KindAdmin:
		serveAsync(func(ctx context.Context) {
			replyError(rpc.Decode(payload, func(c adminCommand) error { return g.executeAdminCommand(ctx, c) }))
		})
	case rpc.KindIndex:
		serveAsync(func(context.Context) {
			i, err := g.appliedIndexAfterBarrier()
			if err != nil {
				reply(nil)
				return
			}
			reply(binary.BigEndian.AppendUint64(nil, i))
		})
	case rpc.KindCounts:
		serveAsync(func(context.Context) {
			var q store.Query
			if err := json.Unmarshal(payload, &q); err != nil {
				replyError(err)
				return
			}
			c := g.localStats(&q)
			replyJSON(statsReply{&c})
		})
	case rpc.KindShard:
		if g.cfg.Slots == nil || g.cfg.CrossSlot == nil { // do not test g.siblings, which is set only after the port has opened
			replyJSON(shard.Response{Error: &adminError{Text: "this node cannot be a shard"}})
			break
		}
		serveAsync(func(ctx context.Context) { replyJSON(g.shards.Serve(ctx, payload)) })
	case rpc.KindMaxMemory:
		replyError(rpc.Decode(payload, g.handleMaxMemory))
	case rpc.KindPeer:
		serveAsync(func(ctx context.Context) { reply(g.cfg.Peers.serve(ctx, payload)) })
	case rpc.KindMessage:
		if g.cfg.Heard != nil {
			g.cfg.Heard(payload)
		}
		reply(nil)
	default:
		replyError(&adminError{Text: "this node does not support the requested RPC: do all nodes run the same version?"})
	}
}
