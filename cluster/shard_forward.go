package cluster

import (
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// RunOn is Run on the shard with that ID. Its time for a decision began at since.
func (g *Group) RunOn(shard int, b *store.Batch, since time.Time) {
	s := g.state.Shard()
	own := s == nil || s.ID == shard
	if own && g.denials.answer(b, 0) {
		b.Done(b)
		return
	}
	t := g.newTicket(b)
	t.arrived = since
	if own {
		g.enter(t)
		return
	}
	t.shard = shard
	g.deadlines.add(t)
	g.sendToShard(t)
}

// sendToShard is enter and forward for a queued ticket of another shard.
func (g *Group) sendToShard(t *ticket) {
	switch to := g.shards.PeerLeader(t.shard); {
	case g.ctx.Err() != nil:
		g.completeTicket(t, queued, store.NotApplied, whyStopped)
	case to.Unlisted: // the router chooses again, with a newer map
		g.completeTicket(t, queued, store.NotApplied, store.CauseMoved.Reason(": "+to.Why))
	case to.Down:
		g.completeTicket(t, queued, store.NotApplied, store.CauseOther.Reason(to.Why))
	case to.Why != "":
		g.retry(t, route{})
	case t.claim():
		g.send(t, remote{g.siblings, to.Node.Addr, to.Node.ID}, route{})
	}
}

// retryShard is retry for a ticket of another shard.
func (g *Group) retryShard(t *ticket) {
	g.shards.Suspect(t.shard)
	time.AfterFunc(leadPause, func() {
		if t.state.Load() == queued {
			g.sendToShard(t)
		}
	})
}
