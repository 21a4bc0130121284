package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// shardCall is the payload of callShard.
type shardCall struct {
	Op   string          `json:"op"`
	Set  string          `json:"set,omitempty"` // with To, the shard that is meant; empty: whichever cluster is there
	To   int             `json:"to,omitempty"`
	Body json.RawMessage `json:"body,omitempty"`
}

// shardReply has neither field if the node is older than version 4 of the protocol.
type shardReply struct {
	Error *adminError     `json:"error,omitempty"`
	Body  json.RawMessage `json:"body,omitempty"`
}

// shardOp serves a call. All but opReport and opFetch run on a leader.
type shardOp func(g *Group, ctx context.Context, body []byte) (any, error)

// The names are part of the node protocol.
const (
	opReport    = "report"
	opCheck     = "check"
	opAdopt     = "adopt"
	opCopy      = "copy"
	opClaim     = "claim"
	opCatalog   = "catalog"
	opPull      = "pull"
	opDeliver   = "deliver"
	opAdd       = "add"
	opRebalance = "rebalance"
	opStop      = "stop"
)

func shardOps(name string) shardOp {
	switch name {
	case opReport:
		return serving((*Group).serveReport)
	case opCheck:
		return serving((*Group).serveCheck)
	case opAdopt:
		return serving((*Group).serveAdopt)
	case opCopy:
		return serving((*Group).serveCopy)
	case opClaim:
		return serving((*Group).serveClaim)
	case opCatalog:
		return serving((*Group).serveCatalog)
	case opPull:
		return serving((*Group).servePull)
	case opDeliver:
		return serving((*Group).serveDeliver)
	case opAdd:
		return serving((*Group).serveAdd)
	case opRebalance:
		return serving((*Group).serveRebalance)
	case opStop:
		return serving((*Group).serveStop)
	case opHold:
		return serving((*Group).serveHold)
	case opExport:
		return serving((*Group).serveExport)
	case opFetch:
		return serving((*Group).serveFetch)
	}
	return nil
}

// none is the request or response of a call that has none.
type none struct{}

func serving[Q, A any](f func(*Group, context.Context, Q) (A, error)) shardOp {
	return func(g *Group, ctx context.Context, body []byte) (answer any, err error) {
		err = decode(body, func(q Q) (err error) {
			answer, err = f(g, ctx, q)
			return err
		})
		return answer, err
	}
}

// serveShard answers a callShard.
func (g *Group) serveShard(ctx context.Context, payload []byte) (r shardReply) {
	err := decode(payload, func(c shardCall) error {
		op, s := shardOps(c.Op), g.state.Shard()
		switch {
		case op == nil:
			return refuse("node %s does not know the call %q: do all nodes run the same version?", g.cfg.NodeID, c.Op)
		case !g.isReady():
			return errNotReady
		case c.Set != "" && (s == nil || s.Set != c.Set || s.ID != c.To):
			return g.notThatShard(s, &c)
		case c.Op != opReport && c.Op != opFetch && g.term.Load() == 0:
			return errNoLeader
		}
		answer, err := op(g, ctx, c.Body)
		if err == nil {
			r.Body, err = json.Marshal(answer)
		}
		return err
	})
	if err != nil {
		r.Error = refusalOf(err)
	}
	return r
}

// notThatShard refuses a call that is meant for another cluster. If that was here before and has lost its data, this one
// looks healthy to its clients, so its leader says what is wrong.
func (g *Group) notThatShard(s *state.Shard, c *shardCall) error {
	const advice = "if its data is lost, remove the shard with stint shards remove --lost, or for shard 1 restore a backup"
	now := time.Now().Unix()
	if s == nil && g.term.Load() != 0 && now-g.mistaken.Load() >= 60 {
		g.mistaken.Store(now)
		g.log.Error("other shards expect a shard at this address, but this cluster is none and has limits of its own: keep clients away", "shard", c.To, "advice", advice)
	}
	return &adminError{Text: fmt.Sprintf("node %s at %s belongs to another cluster, as after a start with empty directories; %s", g.cfg.NodeID, g.addr(), advice), NoLead: true}
}

var errOldRelease = errors.New("it runs a release without shards")

// askNode makes a call to one node of any cluster. One without an address is this node.
func (g *Group) askNode(ctx context.Context, node state.Server, c shardCall, question, answer any) (err error) {
	if c.Body, err = json.Marshal(question); err != nil {
		return err
	}
	payload, err := json.Marshal(c)
	if err != nil {
		return err
	}
	var r shardReply
	if node.Addr == "" {
		r = g.serveShard(ctx, payload)
	} else if reply, err := g.siblings.Call(ctx, node.Addr, node.ID, callShard, payload); err != nil {
		sent := !errors.Is(err, port.ErrNotSent)
		return &adminError{Text: fmt.Sprintf("%s does not answer: %v", node.Addr, err), NoLead: !sent, Unclear: sent}
	} else if err := json.Unmarshal(reply, &r); err != nil {
		return fmt.Errorf("the answer from %s cannot be read: %w", node.Addr, err)
	}
	switch {
	case r.Error != nil:
		return r.Error
	case r.Body == nil:
		return errOldRelease
	case answer == nil:
		return nil
	}
	return json.Unmarshal(r.Body, answer)
}

// askShard makes a call to the leader of a shard, or without shards to that of this cluster. It waits for an election,
// but not for a shard that has been down for longer. answer may be nil.
func (g *Group) askShard(ctx context.Context, id int, op string, question, answer any) error {
	for {
		c := shardCall{Op: op}
		if s := g.state.Shard(); s != nil {
			c.Set, c.To = s.Set, id
		}
		to := g.leaderOf(id)
		var err error = &adminError{Text: to.why, NoLead: true}
		if to.why == "" {
			if err = g.askNode(ctx, to.node, c, question, answer); err == nil || !refusalOf(err).NoLead {
				return err
			}
		}
		if g.peers.suspect(id); to.lasting || !pause(ctx, leadPause) {
			return err
		}
	}
}

// pause waits, and reports whether ctx still runs.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// destination is the leader of a shard.
type destination struct {
	node    state.Server
	why     string // why none is known
	lasting bool   // for longer than an election takes

	unlisted bool // the shard was removed, or this node has not yet heard that it was added
}

func (g *Group) leaderOf(id int) destination {
	if s := g.state.Shard(); s != nil && s.ID != id {
		return g.peers.leaderOf(id)
	}
	g.mu.Lock()
	r, since := g.route, g.leaderless
	g.mu.Unlock()
	if r == (route{}) {
		return destination{why: g.whyNoLeader(), lasting: time.Since(since) > electionsWaited*g.cfg.ElectionTimeout}
	}
	return destination{node: state.Server{ID: string(r.peer), Addr: r.addr}}
}

// RunOn is Run on the shard with that ID. Its time for a decision began at since.
func (g *Group) RunOn(shard int, b *store.Batch, since time.Time) {
	t := g.newTicket(b)
	t.arrived = since
	if s := g.state.Shard(); s == nil || s.ID == shard {
		g.enter(t)
		return
	}
	t.shard = shard
	g.deadlines.add(t)
	g.sendToShard(t)
}

// sendToShard is enter and forward for a queued ticket of another shard.
func (g *Group) sendToShard(t *ticket) {
	switch to := g.peers.leaderOf(t.shard); {
	case g.ctx.Err() != nil:
		g.answer(t, queued, store.NotApplied, whyStopped)
	case to.unlisted: // the router chooses again, with a newer map
		g.answer(t, queued, store.NotApplied, store.CauseMoved.Reason(": "+to.why))
	case to.lasting:
		g.answer(t, queued, store.NotApplied, store.CauseOther.Reason(to.why))
	case to.why != "":
		g.retry(t, route{})
	case t.claim():
		g.siblings.Go(to.node.Addr, to.node.ID, callForward, g.dispatchPayload(t), func(reply []byte, err error) {
			if err != nil {
				g.peers.suspect(t.shard)
			}
			g.forwarded(t, route{}, reply, err)
		})
	}
}

// retryShard is retry for a ticket of another shard.
func (g *Group) retryShard(t *ticket) {
	g.peers.suspect(t.shard)
	time.AfterFunc(leadPause, func() {
		if t.state.Load() == queued {
			g.sendToShard(t)
		}
	})
}

// whyOverdue says why a ticket is still queued when its time is over.
func (g *Group) whyOverdue(t *ticket) store.Reason {
	switch {
	case t.shard != 0:
		return store.CauseOther.Reason(cmp.Or(g.peers.leaderOf(t.shard).why, fmt.Sprintf("the leader of shard %d cannot be reached", t.shard)))
	case !g.Serving():
		return store.CauseOther.Reason(g.whyNoLeader())
	}
	return whyTime
}

// DecisionTimeout is how long a command may wait.
func (g *Group) DecisionTimeout() time.Duration { return g.cfg.DecisionTimeout }
