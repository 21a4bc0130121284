package cluster

import (
	"context"
	"sync/atomic"
	"time"
)

// Raft keeps a leader as long as its heartbeats are answered, even if it can commit nothing: its barrier may be refused
// for a transfer that never ends, or its entries be lost on a path that drops large packets. hashicorp/raft has no call
// to step down, so such a leader falls silent until the others have elected another.

// resignFor is for how many election timeouts a leader that resigns sends nothing. An election takes up to three.
const resignFor = 3

const whyStuck = "the leader commits nothing although it answers: a majority is catching up, or does not get its entries"

// progress watches whether a leader gets anywhere.
type progress struct {
	stuck      atomic.Bool   // nothing was decided for longer than Group.patience
	resigned   atomic.Bool   // nothing is sent
	replicated atomic.Uint64 // requests with entries that followers have accepted
	installing atomic.Int32  // snapshots that are being sent
}

// watch runs until ctx, which is that of one leadership, ends. A leader that brings a follower up to date or applies a
// backlog does not resign, because its successor would have to begin the same work again.
func (p *progress) watch(ctx context.Context, g *Group) {
	defer p.stuck.Store(false)
	ticker := time.NewTicker(g.cfg.ElectionTimeout / 4)
	defer ticker.Stop()
	var committed, steps uint64
	for decided, moved := time.Now(), time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now, commit, step := time.Now(), g.raft.CommitIndex(), p.replicated.Load()+g.state.Index()
		if g.term.Load() != 0 && (commit != committed || commit >= g.raft.LastIndex()) {
			decided, moved = now, now
		}
		if step != steps || p.installing.Load() > 0 {
			moved = now
		}
		committed, steps = commit, step
		p.stuck.Store(now.Sub(decided) >= g.patience())
		if now.Sub(moved) >= electionsWaited*g.cfg.ElectionTimeout && len(voters(g.config())) > 1 {
			g.log.Error("this leader makes no progress and resigns, so that the others elect another", "for", now.Sub(moved).Round(time.Millisecond))
			p.resigned.Store(true)
			select {
			case <-g.ctx.Done():
			case <-time.After(resignFor * g.cfg.ElectionTimeout):
			}
			p.resigned.Store(false)
			moved = time.Now()
		}
	}
}

// leaderStuck reports whether r leads to a leader that decides nothing, by its own word.
func (g *Group) leaderStuck(r route) bool {
	if r.peer == "" {
		return g.progress.stuck.Load() && g.mayLead(r)
	}
	n := g.news.Load()
	return n != nil && n.leader == r.peer && n.idle
}
