package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/pacing"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// newPacer derives the limits of pacing from the timeouts that the delays must stay clear of.
func newPacer(g *Group) *pacing.Pacer {
	return pacing.New(pacing.Config{
		BatchInterval: min(100*time.Millisecond, g.cfg.ElectionTimeout/10),
		BatchEntries:  farBehind / 2, // so that a spare keeps its pipeline, with one more batch in flight
		BatchBytes:    minAppendBytes,

		RepeatInterval:    min(500*time.Millisecond, g.cfg.ElectionTimeout*2/5), // keeps the lease if the connection of the heartbeats goes silent
		HeartbeatInterval: g.cfg.ElectionTimeout / 5,                            // Raft's longest pause between two heartbeats
		MaxHedgeDelay:     min(10*time.Millisecond, g.cfg.DecisionTimeout/10),

		Voters: func() []raft.ServerID {
			if !g.isReady() {
				return nil
			}
			return peer.Voters(g.latestConfiguration())
		},
		Bugs: g.bugs.Switch,
	})
}

// pacedLog tells the pacer of each entry that Raft appends.
type pacedLog struct {
	*deferredLog
	pacer *pacing.Pacer
}

func (l pacedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l pacedLog) StoreLogs(entries []*raft.Log) error {
	l.pacer.NoteAppend(entries)
	return l.deferredLog.StoreLogs(entries)
}

// isUrgent reports whether an entry must reach every node at once. Only plain usage may wait. A follower renders replies
// with its own policies, and its failure modes enforce the blocks and bans that it knows. An operator's change should also
// survive a recovery from any one node.
func (p *proposer) isUrgent(data []byte) bool {
	return state.KindOf(data) != state.Effects || p.audited || p.overlay.ChangesPolicies() || p.overlay.StartsBans()
}
