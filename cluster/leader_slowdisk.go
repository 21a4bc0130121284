package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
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

// slowDiskHandover transfers the leadership away from a slow disk.
type slowDiskHandover struct {
	g      *Group
	budget time.Duration // see appendBudget
}

// run hands over once findSuccessors has found some for livenessTimeout. It runs until ctx is canceled at the end of
// the leadership.
func (h slowDiskHandover) run(ctx context.Context) {
	g := h.g
	ticker := time.NewTicker(g.cfg.ElectionTimeout / 4)
	defer ticker.Stop()
	for since := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		successors := h.findSuccessors()
		if len(successors) == 0 {
			since = time.Now()
		} else if time.Since(since) >= g.livenessTimeout() {
			h.handOver(ctx, successors)
			since = time.Now()
		}
	}
}

// findSuccessors returns the followers that store this leader's entries in time, if the leader's own disk makes the
// commits late, and those followers are a majority without the leader.
func (h slowDiskHandover) findSuccessors() (successors []raft.Server) {
	g := h.g
	ownAppendIsLate := time.Duration(g.disk.lastAppend.Load()) > h.budget
	leads := g.isElected() // ctx ends only after this node has stored its vote for a successor
	if !leads || !g.progress.isTooSlow() || !ownAppendIsLate {
		return nil
	}
	config := g.latestConfiguration()
	for _, s := range config.Servers {
		a := g.acks.lastAck(s.ID)
		keepsUp := a.match+1 >= g.state.Index() // the last commit may not have needed this follower
		storesInTime := !a.unreachable && keepsUp && a.storeTime <= h.budget
		if s.ID != g.id && s.Suffrage == raft.Voter && storesInTime {
			successors = append(successors, s)
		}
	}
	if len(successors) <= len(peer.Voters(config))/2 {
		return nil
	}
	return successors
}

func (h slowDiskHandover) handOver(ctx context.Context, successors []raft.Server) {
	g := h.g
	to, err := g.chooseBestSuccessor(successors)
	if err == nil {
		took := time.Duration(g.disk.lastAppend.Load()).Round(time.Millisecond)
		g.log.Warn("the disk of this leader is too slow: handing over the leadership", "to", identity.NodeName(string(to.ID)), "dir", g.cfg.Dir, "sync", took)
		err = g.transferLeadership(ctx, string(to.ID))
	}
	if err != nil && g.isElected() && ctx.Err() == nil {
		g.log.Warn("the leadership could not be handed over: retrying while the disk is too slow", "error", err)
	}
}
