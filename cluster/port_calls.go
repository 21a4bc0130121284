package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/engine/store"
)

const soloAddr = "local" // stands for the address of a node without a Raft port

// mostForwarded limits a forwarded batch, and the replies to one, in bytes: about as much as a client may
// ask for.
const mostForwarded = 64 << 20

// openPort opens the Raft port. It accepts only calls until the node is a member.
func (g *Group) openPort() {
	switch {
	case g.cfg.transport != nil:
		g.calls = g.cfg.calls
		if g.cfg.Slots != nil {
			g.siblings = g.calls
		}
		g.dialProbe = func(ctx context.Context, addr, id string) ([]byte, error) {
			return g.calls.Call(ctx, addr, id, rpc.KindProbe, nil)
		}
		return
	case g.cfg.Port == nil:
		_, g.cfg.transport = raft.NewInmemTransport(soloAddr)
		return
	}
	p := port.Open(port.Options{
		Listener:  g.cfg.Port.Listener,
		Advertise: g.cfg.Port.Advertise,
		ServerTLS: g.cfg.Port.ServerTLS,
		ClientTLS: g.cfg.Port.ClientTLS,
		Self:      func() port.Identity { return port.Identity{Cluster: g.cluster(), ID: string(g.id)} },
		Serve:     g.serveCall,
		Lost:      g.failover.Suspect,
		Version1:  port.Version1{Probe: rpc.KindProbe, Check: checkVersion1, Locate: g.locate, Ambiguous: rpc.KindForward},
		MaxFrame:  mostForwarded,
		Log:       g.log,

		Misdirected:  g.splitBrain.NoteCaller,
		GetClientTLS: g.cfg.Port.GetClientTLS,
		Dial:         g.cfg.Port.Dial,
	})
	g.cfg.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: addresses{g},
		Logger:                newRaftLogger(g.log),
		Stream:                p,
		MaxPool:               maxPool,
		Timeout:               max(2*g.cfg.ElectionTimeout, 2*time.Second),
	})
	g.calls = p
	g.acceptRaft = p.AcceptRaft
	g.drainCalls = p.Drain
	g.dialProbe = p.Probe
	if g.cfg.Slots != nil && g.cfg.CrossSlot != nil {
		g.siblings = port.Foreign{Port: p}
	}
}

// peerCalls returns nil if this node has no Raft port.
func (g *Group) peerCalls() Calls { return g.calls }

// addresses tells Raft's transport the address of a node, with the ID that the node there must have.
type addresses struct{ g *Group }

func (a addresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if id == a.g.id {
		return raft.ServerAddress(a.g.addr() + "#" + string(id)), nil
	}
	if a.g.isReady() {
		for _, s := range a.g.config().Servers {
			if s.ID == id {
				return raft.ServerAddress(a.g.addressOf(s) + "#" + string(id)), nil
			}
		}
	}
	return "", fmt.Errorf("the cluster has no node %s", id)
}

// Tell sends a message to all other nodes of all shards, which pass it to their Config.Heard. A node that cannot be reached
// now never gets it.
func (g *Group) Tell(message []byte) {
	if g.calls == nil || !g.isReady() {
		return
	}
	for _, s := range g.config().Servers {
		if s.ID != g.id {
			g.calls.Go(g.addressOf(s), string(s.ID), rpc.KindMessage, message, func([]byte, error) {})
		}
	}
	g.eachSiblingNode(func(_ int, n *store.ClusterNode) {
		g.siblings.Go(n.Addr, n.ServerID, rpc.KindMessage, message, func([]byte, error) {})
	})
}

// ask calls another node and reads its answer. An empty answer leaves answer unchanged. to is the ID of the
// node, or empty for any node at addr. If question is nil, there is no payload.
func (g *Group) ask(ctx context.Context, addr, to string, kind uint8, question, answer any) error {
	return rpc.CallJSON(ctx, g.calls, addr, to, kind, question, answer)
}

// askLeader asks a leader to do something. If it refuses, the error is an *adminError.
func (g *Group) askLeader(ctx context.Context, addr, id string, kind uint8, question any) error {
	var refusal *adminError
	if err := g.ask(ctx, addr, id, kind, question, &refusal); err != nil || refusal == nil {
		return err
	}
	return refusal
}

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
