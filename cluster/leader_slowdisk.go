package cluster

import (
	"context"
	"slices"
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

// A leader hands over once its late commits add up to handoverTimeouts within handoverWindowTimeouts. Both are in
// election timeouts.
const (
	handoverTimeouts       = 4
	handoverWindowTimeouts = 30
)

// successorLateRatio is how many times longer than its successor a leader must have been late. Disks that are slow in
// turns would otherwise pass the leadership around.
const successorLateRatio = 4

// slowDiskHandover transfers the leadership away from a slow disk. It adds up the commits that only this node's disk
// has made late. Only the proposer's goroutine uses it.
type slowDiskHandover struct {
	lateCommits []lateCommit  // those within the window, oldest first
	unreadyAt   time.Time     // the end of the previous commit, if that has left the nodes unready; see isTooSlow
	successors  []raft.Server // empty unless a handover is due
}

type lateCommit struct {
	ended      time.Time
	cost       time.Duration                   // how long this node's disk has kept the cluster from deciding
	lateTotals map[raft.ServerID]time.Duration // each member's storeTimes.lateTotal when the commit ended
}

// recordCommit counts a late commit, and decides whether a handover is due. A commit in time erases nothing, because a
// throttled disk is quick now and then.
func (h *slowDiskHandover) recordCommit(g *Group, late bool) {
	unreadyAt := h.unreadyAt
	h.unreadyAt, h.successors = time.Time{}, nil
	if !late || g.bugs.Has(seeded.NoHandover) {
		return
	}
	now := time.Now()
	if g.progress.isTooSlow() {
		h.unreadyAt = now
	}
	successors := h.findSuccessors(g)
	if len(successors) == 0 {
		return
	}
	cost := time.Duration(g.disk.lastAppend.Load())
	if !unreadyAt.IsZero() {
		cost = now.Sub(unreadyAt) // unready nodes get no requests, so their commits alone might never add up
	}
	h.addLateCommit(g, now, cost)

	var total time.Duration
	for _, c := range h.lateCommits {
		total += c.cost
	}
	if total < handoverTimeouts*g.cfg.ElectionTimeout {
		return
	}
	h.successors = slices.DeleteFunc(successors, func(s raft.Server) bool {
		lateMeanwhile := g.acks.lastAck(s.ID).store.lateTotal - h.lateCommits[0].lateTotals[s.ID]
		return lateMeanwhile*successorLateRatio > total
	})
}

// addLateCommit appends a commit, and drops those that have left the window.
func (h *slowDiskHandover) addLateCommit(g *Group, now time.Time, cost time.Duration) {
	lateTotals := map[raft.ServerID]time.Duration{}
	for _, s := range g.latestConfiguration().Servers {
		lateTotals[s.ID] = g.acks.lastAck(s.ID).store.lateTotal
	}
	window := handoverWindowTimeouts * g.cfg.ElectionTimeout
	h.lateCommits = slices.DeleteFunc(h.lateCommits, func(c lateCommit) bool { return now.Sub(c.ended) >= window })
	h.lateCommits = append(h.lateCommits, lateCommit{ended: now, cost: cost, lateTotals: lateTotals})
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
		storesInTime := !a.unreachable && keepsUp && a.store.latest < budget
		if s.ID != g.id && s.Suffrage == raft.Voter && storesInTime {
			successors = append(successors, s)
		}
	}
	if len(successors) <= len(peer.Voters(config))/2 {
		return nil
	}
	return successors
}

// handOverIfDue hands over if the last commit has made that due. The proposer calls it between two entries. After a
// failed handover, the count starts again.
func (h *slowDiskHandover) handOverIfDue(ctx context.Context, g *Group) {
	if len(h.successors) == 0 {
		return
	}
	to, err := g.chooseBestSuccessor(h.successors, nil)
	*h = slowDiskHandover{}
	if err == nil {
		g.log.Warn("the disk of this leader is too slow: handing over the leadership", "to", identity.NodeName(string(to.ID)), "dir", g.cfg.Dir)
		err = g.transferWhilePaused(ctx, string(to.ID))
	}
	if err != nil && g.isElected() && ctx.Err() == nil {
		g.log.Warn("the leadership could not be handed over: retrying while the disk is too slow", "error", err)
	}
}
