package cluster

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// read runs a slow read beside the proposer, on the committed state. That may change meanwhile, but each key
// is read as a whole. One runs at a time, because many would leave the proposer no processor.
func (g *Group) read(t *ticket) {
	g.slowRead <- struct{}{}
	term := g.term.Load()
	if !t.claim() {
		<-g.slowRead
		return
	}
	begun := time.Now()
	ok := term != 0
	shard := g.state.Shard()
	if ok {
		// Keys that are full by now are gone, even if nothing was written since.
		tx := g.cfg.Keyspace.BeginRead(g.clock.leader.Load().now(g.cfg.Keyspace.Latest()), g.state.Level())
		tx.Confine(shard.Ownership())
		ok = g.runOne(tx, t, begun, nil)
		tx.End()
	}
	<-g.slowRead
	if after := g.state.Shard(); after != nil && ok {
		if why := g.admitRead(shard, after, t); why != noReason {
			g.completeTicket(t, running, store.NotApplied, why)
			return
		}
	}
	t.state.Store(pending)
	if !ok && term != 0 {
		g.giveUp(t, whyPanic)
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.DecisionTimeout)
	defer cancel()
	if ok && g.term.Load() == term && g.confirm(ctx, term, begun) {
		g.completeTicket(t, pending, store.Decided, noReason)
		return
	}
	if t.undo() {
		g.retry(t, route{self: true})
	}
}

// isSlow reports whether a batch is a read that may take long. Such a command is a batch of its own.
func (g *Group) isSlow(b *store.Batch) bool {
	return !b.Atomic && len(b.Requests) == 1 && b.Requests[0].Cmd != scriptCmd && g.cfg.SlowRead != nil && g.cfg.SlowRead(b.Requests[0].Cmd)
}
