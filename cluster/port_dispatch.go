package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/engine/store"
)

// serveCall answers another node. It must not wait.
func (g *Group) serveCall(kind uint8, payload []byte, reply func([]byte)) {
	answer := func(v any) {
		b, _ := json.Marshal(v)
		reply(b)
	}
	// later answers on its own goroutine.
	later := func(f func(context.Context)) {
		g.readers.Go(func() {
			ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
			defer cancel()
			f(ctx)
		})
	}
	answerError := func(err error) {
		if err == nil {
			reply(nil)
		} else {
			answer(rpc.ErrorOf(err))
		}
	}
	switch kind {
	case rpc.KindForward:
		g.runForwarded(payload, reply)
	case rpc.KindProbe:
		answer(g.describe())
	case rpc.KindPoll:
		answer(g.failover.ServePoll(payload))
	case rpc.KindClock:
		later(func(context.Context) { answer(g.clock.readLocal()) }) // it waits for the apply lock
	case rpc.KindJoin:
		later(func(ctx context.Context) {
			answerError(rpc.Decode(payload, func(r joinRequest) error { return g.addNode(ctx, r) }))
		})
	case rpc.KindReport:
		later(func(ctx context.Context) { answer(g.takeReport(ctx, payload)) })
	case rpc.KindAdmin:
		later(func(ctx context.Context) {
			answerError(rpc.Decode(payload, func(c command) error { return g.execute(ctx, c) }))
		})
	case rpc.KindIndex:
		later(func(context.Context) {
			i, err := g.answeredIndex()
			if err != nil {
				reply(nil)
				return
			}
			reply(binary.BigEndian.AppendUint64(nil, i))
		})
	case rpc.KindCounts:
		later(func(context.Context) {
			var q store.Query
			if err := json.Unmarshal(payload, &q); err != nil {
				answerError(err)
				return
			}
			c := g.ownCounts(&q)
			answer(countsReply{&c})
		})
	case rpc.KindShard:
		if g.cfg.Slots == nil || g.cfg.CrossSlot == nil { // not siblings, which is set after the port has opened
			answer(shard.Response{Error: &adminError{Text: "this node cannot be a shard"}})
			break
		}
		later(func(ctx context.Context) { answer(g.shards.Serve(ctx, payload)) })
	case rpc.KindMaxMemory:
		answerError(rpc.Decode(payload, g.takeMaxMemory))
	case rpc.KindPeer:
		later(func(ctx context.Context) { reply(g.cfg.Peers.serve(ctx, payload)) })
	case rpc.KindMessage:
		if g.cfg.Heard != nil {
			g.cfg.Heard(payload)
		}
		reply(nil)
	default:
		answerError(&adminError{Text: "this node does not know what it is asked: do all nodes run the same version?"})
	}
}
