package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// A follower gets one request per round trip, so it keeps up only if a request holds the entries of that time.
	// Raft counts entries alone. The bytes must arrive within the transport's timeout, and the follower handles no
	// heartbeat while it writes them.
	maxAppendEntries = 256
	maxAppendBytes   = 4 << 20

	// farBehind is a lag, in entries, that is more than the noise of a loaded cluster.
	farBehind = maxAppendEntries
)

// fitting is how many of the entries go into one request: at least one, if there is any.
func fitting(entries []*raft.Log) int {
	size := 0
	for i, e := range entries {
		size += len(e.Data)
		if size > maxAppendBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// appendInParts sends a request as several if it is too large. resp is the response to the last one, or the first
// rejection. Raft then starts over, and the follower skips the entries that it has.
func (t *transport) appendInParts(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for {
		n := fitting(args.Entries)
		if n == len(args.Entries) {
			return t.append(id, target, args, resp)
		}
		part, rest, last := *args, *args, args.Entries[n-1]
		part.Entries = args.Entries[:n]
		if err := t.append(id, target, &part, resp); err != nil || !resp.Success {
			return err
		}
		rest.Entries, rest.PrevLogEntry, rest.PrevLogTerm = args.Entries[n:], last.Index, last.Term
		args = &rest
	}
}

// awaitPeer delays the error of a replication request until the peer responds again, or this node need not reach it
// any more. Raft doubles its pause after each error, up to 10 s, and cannot be woken; this way it sees one error
// for each outage. heartbeat carries the header and term of the request.
func (t *transport) awaitPeer(id raft.ServerID, heartbeat *raft.AppendEntriesRequest) {
	g := t.g
	for g.ctx.Err() == nil && g.isReady() && g.raft.State() == raft.Leader && g.raft.CurrentTerm() == heartbeat.Term {
		follower, err := g.member(string(id))
		if err != nil || t.append(id, follower.Address, heartbeat, new(raft.AppendEntriesResponse)) == nil {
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
