package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	maxAppendEntries = 16 // in one request

	// farBehind is a lag, in entries, that is more than the noise of a loaded cluster.
	farBehind = 16 * maxAppendEntries
)

// awaitPeer delays the error of a replication request until the peer responds again, or this node need not reach it
// any more. Raft doubles its pause after each error, up to 10 s, and cannot be woken; this way it sees one error
// for each outage. heartbeat carries the header and term of the request.
func (t *transport) awaitPeer(id raft.ServerID, heartbeat *raft.AppendEntriesRequest) {
	g := t.g
	for g.ctx.Err() == nil && g.isReady() && g.raft.State() == raft.Leader && g.raft.CurrentTerm() == heartbeat.Term {
		peer, err := g.member(string(id))
		if err != nil || t.append(id, peer.Address, heartbeat, new(raft.AppendEntriesResponse)) == nil {
			return
		}
		select {
		case <-g.ctx.Done():
		case <-time.After(min(g.cfg.ElectionTimeout/10, 100*time.Millisecond)):
		}
	}
}

func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// lagAfter is how many committed entries a follower still lacks once it has accepted a request.
func lagAfter(r *raft.AppendEntriesRequest) uint64 {
	return r.LeaderCommitIndex - min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
}

// catchingUp is the leader's verdict on a follower: it has not had all committed entries recently, or not since it
// was last unreachable.
func (g *Group) catchingUp(a ack) bool { return time.Since(a.caughtUp) >= g.patience() }

// catchingUp is the verdict of the leader, or an estimate if that is too old to give one.
func (c contact) catchingUp() bool {
	if c.CatchingUp != nil {
		return *c.CatchingUp
	}
	return c.Behind > farBehind
}

// noteProgress takes in what the leader says about this node. It holds through an election, or all followers would
// leave their load balancer at once. Raft's commit index is 0 until replication, as opposed to heartbeats, resumes.
func (g *Group) noteProgress(members map[string]contact) {
	if own, ok := members[string(g.id)]; ok && own.Silence >= 0 {
		g.caughtUp.Store(!own.catchingUp() && g.raft.CommitIndex() > 0)
	}
}
