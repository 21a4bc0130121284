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

// Kinds of calls between nodes. They are part of the protocol of the Raft port.
const (
	callForward = uint8(1)  // a batch for the leader
	callProbe   = uint8(2)  // who are you
	callJoin    = uint8(3)  // a new node asks the leader to add it
	callReport  = uint8(4)  // a member says how it is, and asks the leader how the others are
	callClock   = uint8(5)  // what do your clocks say
	callAdmin   = uint8(6)  // an operator's command, for the leader
	callIndex   = uint8(7)  // index of the last entry that was answered, for the leader
	callMessage = uint8(8)  // a message for the clients of every node
	callCounts  = uint8(9)  // what have you counted
	callPoll    = uint8(10) // do you miss the leader; since version 3
	callShard   = uint8(11) // between shards, and about them; since version 4

	callMaxMemory = uint8(12) // set your memory limit; since version 5
	callPeer      = uint8(13) // for Peers.Serve; since version 6
)

const (
	soloAddr = "local" // stands for the address of a node without a Raft port

	// mostForwarded limits a forwarded batch, and the replies to one, in bytes: about as much as a client may
	// ask for.
	mostForwarded = 64 << 20
)

// openPort opens the Raft port. It accepts only calls until the node is a member.
func (g *Group) openPort() {
	switch {
	case g.cfg.transport != nil:
		g.calls = g.cfg.calls
		if g.cfg.Slots != nil {
			g.siblings = g.calls
		}
		g.failover.probe = func(ctx context.Context, addr, id string) ([]byte, error) {
			return g.calls.Call(ctx, addr, id, callProbe, nil)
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
		Lost:      g.suspect,
		Version1:  port.Version1{Probe: callProbe, Check: checkVersion1, Locate: g.locate, Ambiguous: callForward},
		MaxFrame:  mostForwarded,
		Log:       g.log,

		Misdirected:  g.rivals.noteCaller,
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
	g.calls, g.acceptRaft, g.drainCalls, g.failover.probe = p, p.AcceptRaft, p.Drain, p.Probe
	if g.cfg.Slots != nil && g.cfg.CrossSlot != nil {
		g.siblings = port.Foreign{Port: p}
	}
}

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
			g.calls.Go(g.addressOf(s), string(s.ID), callMessage, message, func([]byte, error) {})
		}
	}
	g.eachSiblingNode(func(_ int, n *store.ClusterNode) {
		g.siblings.Go(n.Addr, n.ServerID, callMessage, message, func([]byte, error) {})
	})
}

// ask calls another node and reads its answer. An empty answer leaves answer unchanged. to is the ID of the
// node, or empty for any node at addr. If question is nil, there is no payload.
func (g *Group) ask(ctx context.Context, addr, to string, kind uint8, question, answer any) error {
	return askBy(ctx, g.calls, addr, to, kind, question, answer)
}

func askBy(ctx context.Context, calls Calls, addr, to string, kind uint8, question, answer any) (err error) {
	var b []byte
	if question != nil {
		if b, err = json.Marshal(question); err != nil {
			return err
		}
	}
	b, err = calls.Call(ctx, addr, to, kind, b)
	if err != nil || len(b) == 0 {
		return err
	}
	if err := json.Unmarshal(b, answer); err != nil {
		return fmt.Errorf("the answer from %s cannot be read: %w", addr, err)
	}
	return nil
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
	case callForward:
		g.runForwarded(payload, reply)
	case callProbe:
		answer(g.describe())
	case callPoll:
		answer(g.answerPoll(payload))
	case callClock:
		later(func(context.Context) { answer(g.reading()) }) // it waits for the apply lock
	case callJoin:
		later(func(ctx context.Context) {
			answerError(rpc.Decode(payload, func(r joinRequest) error { return g.addNode(ctx, r) }))
		})
	case callReport:
		later(func(ctx context.Context) { answer(g.takeReport(ctx, payload)) })
	case callAdmin:
		later(func(ctx context.Context) {
			answerError(rpc.Decode(payload, func(c command) error { return g.execute(ctx, c) }))
		})
	case callIndex:
		later(func(context.Context) {
			i, err := g.answeredIndex()
			if err != nil {
				reply(nil)
				return
			}
			reply(binary.BigEndian.AppendUint64(nil, i))
		})
	case callCounts:
		later(func(context.Context) {
			var q store.Query
			if err := json.Unmarshal(payload, &q); err != nil {
				answerError(err)
				return
			}
			c := g.ownCounts(&q)
			answer(countsReply{&c})
		})
	case callShard:
		if g.cfg.Slots == nil || g.cfg.CrossSlot == nil { // not siblings, which is set after the port has opened
			answer(shard.Response{Error: &adminError{Text: "this node cannot be a shard"}})
			break
		}
		later(func(ctx context.Context) { answer(g.shards.Serve(ctx, payload)) })
	case callMaxMemory:
		answerError(rpc.Decode(payload, g.takeMaxMemory))
	case callPeer:
		later(func(ctx context.Context) { reply(g.cfg.Peers.serve(ctx, payload)) })
	case callMessage:
		if g.cfg.Heard != nil {
			g.cfg.Heard(payload)
		}
		reply(nil)
	default:
		answerError(&adminError{Text: "this node does not know what it is asked: do all nodes run the same version?"})
	}
}
