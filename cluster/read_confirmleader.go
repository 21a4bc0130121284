package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// confirmLeadership waits until it is certain that this node was still the leader of term at since. Then it had
// everything that was committed before. It returns false if another node may lead, or if ctx ends first.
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
			// This makes Raft send heartbeats at once. Its own result is not used.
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
