package cluster

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/engine/grid"
)

// Raft keeps a leader as long as its heartbeats succeed, even if it cannot commit. That happens if a leadership
// transfer never finishes and blocks the barrier, if the network drops large packets, or if Raft's main loop is
// blocked (outgoing heartbeats bypass that loop). hashicorp/raft has no API to step down, so a stuck leader resigns
// by muting its transport while the other nodes elect a new leader.

// resignTimeouts is how long a resigning leader stays muted, in election timeouts. An election takes up to three.
const resignTimeouts = 3

// maxLateCommits is how many commits in a row may outlast the decision timeout before the leader counts as too slow.
// A single late commit follows any short outage.
const maxLateCommits = 2

// leaderProgress detects a leader that has stopped committing.
type leaderProgress struct {
	stuck      atomic.Bool   // the leader has had work but committed nothing for Group.livenessTimeout
	resigned   atomic.Bool   // the leader is resigning, so the transport is muted
	late       atomic.Int32  // number of commits in a row that have outlasted the decision timeout
	replicated atomic.Uint64 // number of non-empty AppendEntries requests that followers have accepted
	rounds     atomic.Uint64 // incremented at the start and end of each proposer round, so odd during a round
}

// beginRound and endRound bracket one round of the proposer, so that watchForStall can tell an idle leader from a
// blocked one. A leader that is blocked on appending or applying may also have a fully committed log.
func (p *leaderProgress) beginRound() { p.rounds.Add(1) }
func (p *leaderProgress) endRound()   { p.rounds.Add(1) }

func (p *leaderProgress) inRound() bool { return p.rounds.Load()%2 == 1 }

// recordCommit records whether a commit has come too late for its batches, which have then timed out.
func (p *leaderProgress) recordCommit(late bool) {
	if late {
		p.late.Add(1)
	} else {
		p.late.Store(0)
	}
}

// isTooSlow reports whether the leader commits, but too late to decide anything. Such a leader does not resign,
// because its successor may be as slow; see slowDiskHandover.
func (p *leaderProgress) isTooSlow() bool { return p.late.Load() > maxLateCommits }

// isProposerBlocked reports whether the proposer is still in the same round as at the previous check. It returns
// false while commands execute, because they have their own time limits. It also returns false during an import,
// which legitimately occupies Raft's main loop.
func isProposerBlocked(g *Group, round, earlier uint64) bool {
	return round%2 == 1 && round == earlier && !g.deadlines.self.executing.Load() && !g.importing.Load()
}

// countSteps returns a number that grows while followers receive or accept entries or a snapshot, or this node
// applies entries.
func (p *leaderProgress) countSteps(g *Group) uint64 {
	steps := p.replicated.Load() + g.state.Index()
	if raftPort, ok := g.calls.(*port.Port); ok {
		steps += raftPort.StreamProgress()
	}
	return steps
}

// watchForStall makes the leader resign if it stops making progress. It runs until ctx is canceled at the end of
// the leadership. Catching up a follower or applying a backlog counts as progress, because a new leader would have
// to restart that work.
func (p *leaderProgress) watchForStall(ctx context.Context, g *Group) {
	defer p.stuck.Store(false)
	var committed, steps, rounds uint64
	for decided, moved := time.Now(), time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), g.cfg.ElectionTimeout/4)):
		}
		now, commit, step := time.Now(), g.raft.CommitIndex(), p.countSteps(g)
		round := p.rounds.Load()
		idle := commit >= g.raft.LastIndex() && !isProposerBlocked(g, round, rounds)
		if g.term.Load() != 0 && (commit != committed || idle) {
			decided, moved = now, now
		}
		if step != steps {
			moved = now
		}
		committed, steps, rounds = commit, step, round
		p.stuck.Store(now.Sub(decided) >= g.livenessTimeout())
		if now.Sub(moved) >= leaderWaitTimeouts*g.cfg.ElectionTimeout && len(peer.Voters(g.latestConfiguration())) > 1 {
			g.log.Error("this leader makes no progress and resigns, so that the other nodes elect a new leader", "for", now.Sub(moved).Round(time.Millisecond))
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

// leaderStallReason returns why the leader identified by r has declared itself unable to commit in time, or "".
func (g *Group) leaderStallReason(r leaderRoute) string {
	var stuck, slow bool
	if r.peer == "" && g.isLeadingOrElected(r) {
		stuck, slow = g.progress.stuck.Load(), g.progress.isTooSlow()
	} else if n := g.lastReportReply.Load(); n != nil && n.leader == r.peer {
		stuck, slow = n.notLeading, n.slow
	}
	switch {
	case slow:
		const advice = "if only the leader's disk is slow, send RAFT TRANSFER to the leader; otherwise raise that timeout"
		return "commits take longer than --decision-timeout: " + cmp.Or(g.waits.describeWaits(), advice)
	case stuck:
		cause := cmp.Or(g.waits.describeWaits(), "a majority of the nodes is lagging or not receiving log entries")
		return "the leader is reachable but cannot commit: " + cause
	}
	return ""
}
