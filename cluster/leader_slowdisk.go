package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// A leader applies an entry only after its own sync, so its disk alone can make every commit late, although healthy
// followers could form a quorum. Raft sees no fault, because a leader's heartbeats bypass its disk. Such a leader hands
// over, but only if that cures the fault. Otherwise an overload, long round trips or a second bad node would pass the
// leadership around.

// appendBudget returns how long one node may take to store an entry, if the commit is to be within the decision timeout.
// A leader with a bbolt log replicates an entry only after its own sync, so two nodes share that timeout.
func (g *Group) appendBudget() time.Duration {
	if g.logStoreName() == "wal" {
		return g.cfg.DecisionTimeout
	}
	return g.cfg.DecisionTimeout / 2
}

// slowDiskHandover transfers the leadership away from a slow disk. It counts a streak of commits that only this node's
// disk has made late. Only the proposer's goroutine uses it.
type slowDiskHandover struct {
	lateCommits  int
	tooSlowSince time.Time // when lateCommits exceeded maxLateCommits
	lastLate     time.Time
	successors   []raft.Server // as of the last late commit
}

// recordCommit extends or ends the streak. A commit in time ends it only if no late one has come for livenessTimeout,
// because a throttled disk is quick now and then.
func (h *slowDiskHandover) recordCommit(g *Group, late bool) {
	if !late {
		if h.lateCommits > 0 && time.Since(h.lastLate) >= g.livenessTimeout() {
			*h = slowDiskHandover{}
		}
		return
	}
	h.successors = h.findSuccessors(g)
	if len(h.successors) == 0 || g.bugs.Has(seeded.NoHandover) {
		*h = slowDiskHandover{}
		return
	}
	h.lateCommits++
	h.lastLate = time.Now()
	if h.lateCommits <= maxLateCommits+1 {
		h.tooSlowSince = h.lastLate
	}
}

// findSuccessors returns the followers that store this leader's entries in time, if the leader's own latest append was
// late, and those followers are a majority without the leader.
func (*slowDiskHandover) findSuccessors(g *Group) (successors []raft.Server) {
	budget := g.appendBudget()
	if time.Duration(g.disk.lastAppend.Load()) < budget {
		return nil
	}
	config := g.latestConfiguration()
	for _, s := range config.Servers {
		a := g.acks.lastAck(s.ID)
		keepsUp := a.match+1 >= g.state.Index() // the last commit may not have needed this follower
		storesInTime := !a.unreachable && keepsUp && a.storeTime < budget
		if s.ID != g.id && s.Suffrage == raft.Voter && storesInTime {
			successors = append(successors, s)
		}
	}
	if len(successors) <= len(peer.Voters(config))/2 {
		return nil
	}
	return successors
}

// handOverIfDue hands over once the leader has been too slow for livenessTimeout. The proposer calls it between two
// entries. A failed handover is repeated after another streak.
func (h *slowDiskHandover) handOverIfDue(ctx context.Context, g *Group) {
	if h.lateCommits == 0 || h.lastLate.Sub(h.tooSlowSince) < g.livenessTimeout() {
		return
	}
	to, err := g.chooseBestSuccessor(h.successors)
	*h = slowDiskHandover{}
	if err == nil {
		g.log.Warn("the disk of this leader is too slow: handing over the leadership", "to", identity.NodeName(string(to.ID)), "dir", g.cfg.Dir)
		err = g.transferWhilePaused(ctx, string(to.ID))
	}
	if err != nil && g.isElected() && ctx.Err() == nil {
		g.log.Warn("the leadership could not be handed over: retrying while the disk is too slow", "error", err)
	}
}
