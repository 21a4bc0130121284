package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// confirmLeadership reports whether this node was still the leader of the given term at the time since, and so had
// all entries committed by then. This is the quorum check of Raft's read index protocol: it waits until a quorum
// has acknowledged a request sent at or after that time. It returns false if leadership may have been lost, or if
// ctx is done first.
func (g *Group) confirmLeadership(ctx context.Context, term uint64, since time.Time) bool {
	asked := false
	for {
		if g.failure() != nil {
			return false
		}
		if g.bugs.Has(seeded.VerifyLeader) {
			return g.raft.VerifyLeader().Error() == nil
		}
		ok, changed := g.acks.hasQuorumSince(peer.Voters(g.latestConfiguration()), g.id, term, since)
		if ok {
			return g.raft.CurrentTerm() == term
		}
		if g.raft.CurrentTerm() != term || g.raft.State() != raft.Leader {
			return false
		}
		if !asked {
			g.pacer.WantHeartbeats()
			// VerifyLeader is called only to trigger immediate heartbeats. Its result is ignored; see ackTracker.
			g.raft.VerifyLeader()
			asked = true
		}
		timer := time.NewTimer(confirmRetryInterval)
		select {
		case <-ctx.Done():
			timer.Stop()
			return false
		case <-changed:
		case <-timer.C:
			asked = false
		}
		timer.Stop()
	}
}

// confirmRetryInterval is how long to wait before asking for heartbeats again, because a node that has not answered
// may have been unreachable only for a moment.
const confirmRetryInterval = 100 * time.Millisecond
