package cluster

import (
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// RunOn is like Run, but runs the batch on the given shard and always calls b.Done. The decision timeout is
// measured from since.
func (g *Group) RunOn(shard int, b *store.Batch, since time.Time) {
	s := g.state.Shard()
	own := s == nil || s.ID == shard
	if own && g.denials.tryDeny(b, 0) {
		b.Done(b)
		return
	}
	pb := g.newPendingBatch(b)
	pb.arrived = since
	if own {
		g.submitBatch(pb)
		return
	}
	pb.shard = shard
	g.deadlines.add(pb)
	g.sendToShard(pb)
}

// sendToShard forwards a queued batch to the leader of shard pb.shard. If that leader is unavailable, it retries or
// fails the batch.
func (g *Group) sendToShard(pb *pendingBatch) {
	switch to := g.shards.PeerLeader(pb.shard); {
	case g.ctx.Err() != nil:
		g.completeBatch(pb, stateQueued, store.NotApplied, reasonStopping)
	case to.Unlisted: // the router will retry with a newer shard map
		g.completeBatch(pb, stateQueued, store.NotApplied, store.CauseMoved.Reason(": "+to.Why))
	case to.Down:
		g.completeBatch(pb, stateQueued, store.NotApplied, store.CauseOther.Reason(to.Why))
	case to.Why != "":
		g.retryBatch(pb, leaderRoute{})
	case pb.tryClaim():
		g.sendBatch(pb, remoteNode{g.siblings, to.Node.Addr, to.Node.ID}, leaderRoute{})
	}
}

// retryShardBatch resends a batch to another shard after retryPause.
func (g *Group) retryShardBatch(pb *pendingBatch) {
	g.shards.Suspect(pb.shard)
	time.AfterFunc(retryPause, func() {
		if pb.state.Load() == stateQueued {
			g.sendToShard(pb)
		}
	})
}
