package cluster

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// runSlowRead runs a slow read, such as SCAN, on the committed state, concurrently with the proposer. The state may
// change during the read, but each key is read atomically. Slow reads run one at a time, so that they cannot starve
// the proposer of CPU.
func (g *Group) runSlowRead(pb *pendingBatch) {
	g.slowRead <- struct{}{}
	term := g.term.Load()
	if !pb.tryClaim() {
		<-g.slowRead
		return
	}
	begun := time.Now()
	ok := term != 0
	shard := g.state.Shard()
	if ok {
		// Read at the current time, so that fully refilled limits count as expired even if nothing was written
		// recently.
		tx := g.cfg.Keyspace.BeginRead(g.clock.leader.Load().now(g.cfg.Keyspace.Latest()), g.state.Level())
		tx.Confine(shard.Ownership())
		ok = g.executeBatch(tx, pb, begun, nil)
		tx.End()
	}
	<-g.slowRead
	if after := g.state.Shard(); after != nil && ok {
		if reason := g.checkReadOwnership(shard, after, pb); reason != noReason {
			g.completeBatch(pb, stateRunning, store.NotApplied, reason)
			return
		}
	}
	pb.state.Store(stateInFlight)
	if !ok && term != 0 {
		g.abandonBatch(pb, reasonPanic)
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.DecisionTimeout)
	defer cancel()
	if ok && g.term.Load() == term && g.confirmLeadership(ctx, term, begun) {
		g.completeBatch(pb, stateInFlight, store.Decided, noReason)
		return
	}
	if pb.resetToQueued() {
		g.retryBatch(pb, leaderRoute{self: true})
	}
}

// isSlowRead reports whether a batch has only read-only commands that may take a long time. Such a command arrives
// in its own batch, or with a few neighbours on the same key.
func (g *Group) isSlowRead(b *store.Batch) bool {
	if b.Atomic || g.cfg.SlowRead == nil || len(b.Requests) == 0 {
		return false
	}
	for i := range b.Requests {
		if cmd := b.Requests[i].Cmd; cmd == scriptCmd || !g.cfg.SlowRead(cmd) {
			return false
		}
	}
	return true
}
