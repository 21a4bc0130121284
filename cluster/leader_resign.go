package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
)

// Raft keeps a leader as long as its heartbeats are answered, even if it can commit nothing: its barrier may be refused
// for a transfer that never ends, its entries be lost on a path that drops large packets, or Raft's main loop be blocked,
// which the heartbeats bypass. hashicorp/raft has no call to step down, so such a leader falls silent until the others
// have elected another.

// resignTimeouts is for how many election timeouts a leader that resigns sends nothing. An election takes up to three.
const resignTimeouts = 3

const reasonLeaderStuck = "the leader commits nothing although it answers: a majority is catching up, or does not get its entries"

// leaderProgress watches whether a leader gets anywhere.
type leaderProgress struct {
	stuck      atomic.Bool   // nothing was decided for longer than Group.patience
	resigned   atomic.Bool   // nothing is sent
	replicated atomic.Uint64 // requests with entries that followers have accepted
	installing atomic.Int32  // snapshots that are being sent
	rounds     atomic.Uint64 // grows when the proposer begins a round and when it ends one: odd while requests wait for it
}

// beginRound and endRound enclose all that the proposer does for some requests. A leader whose log is wholly committed
// is idle only between rounds. Within one, it may be unable to append or to apply.
func (p *leaderProgress) beginRound() { p.rounds.Add(1) }
func (p *leaderProgress) endRound()   { p.rounds.Add(1) }

func (p *leaderProgress) inRound() bool { return p.rounds.Load()%2 == 1 }

// isProposerBlocked reports whether the proposer is still in the round that an earlier look saw. Commands have time limits of
// their own, and an import rightly occupies Raft's main loop.
func isProposerBlocked(g *Group, round, earlier uint64) bool {
	return round%2 == 1 && round == earlier && !g.deadlines.self.executing.Load() && !g.importing.Load()
}

// watchForStall runs until ctx, which is that of one leadership, ends. A leader that brings a follower up to date or applies a
// backlog does not resign, because its successor would have to begin the same work again.
func (p *leaderProgress) watchForStall(ctx context.Context, g *Group) {
	defer p.stuck.Store(false)
	ticker := time.NewTicker(g.cfg.ElectionTimeout / 4)
	defer ticker.Stop()
	var committed, steps, rounds uint64
	for decided, moved := time.Now(), time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now, commit, step := time.Now(), g.raft.CommitIndex(), p.replicated.Load()+g.state.Index()
		round := p.rounds.Load()
		idle := commit >= g.raft.LastIndex() && !isProposerBlocked(g, round, rounds)
		if g.term.Load() != 0 && (commit != committed || idle) {
			decided, moved = now, now
		}
		if step != steps || p.installing.Load() > 0 {
			moved = now
		}
		committed, steps, rounds = commit, step, round
		p.stuck.Store(now.Sub(decided) >= g.livenessTimeout())
		if now.Sub(moved) >= leaderWaitTimeouts*g.cfg.ElectionTimeout && len(peer.Voters(g.latestConfiguration())) > 1 {
			g.log.Error("this leader makes no progress and resigns, so that the others elect another", "for", now.Sub(moved).Round(time.Millisecond))
			p.resigned.Store(true)
			select {
			case <-g.ctx.Done():
			case <-time.After(resignTimeouts * g.cfg.ElectionTimeout):
			}
			p.resigned.Store(false)
			moved = time.Now()
		}
	}
}

// isLeaderStuck reports whether r leads to a leader that decides nothing, by its own word.
func (g *Group) isLeaderStuck(r leaderRoute) bool {
	if r.peer == "" {
		return g.progress.stuck.Load() && g.isLeadingOrElected(r)
	}
	n := g.lastReportReply.Load()
	return n != nil && n.leader == r.peer && n.notLeading
}
