package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ackTracker remembers when each node last answered this leader, and when the request was sent.
// Raft's own VerifyLeader also counts answers to requests that were sent before it was
// called, and those of nodes without a vote. Neither proves that this node leads now.
type ackTracker struct {
	mu          sync.Mutex
	last        map[raft.ServerID]ack
	leaderSince time.Time     // when this node began to lead, the last time
	changed     chan struct{} // closed when last changes
}

type ack struct {
	term        uint64
	sent        time.Time // of the request; with a monotonic reading
	seen        time.Time // when the answer came
	lastLog     uint64    // the node's last index, as it said
	match       uint64    // the last index at which its log is known to equal this leader's
	failed      time.Time // when a request last went unanswered
	unreachable bool      // no request sent since then was answered

	caughtUp time.Time // when the last request was sent that left it with all committed entries; zero after a failure
}

func newAckTracker() *ackTracker {
	return &ackTracker{last: make(map[raft.ServerID]ack), changed: make(chan struct{})}
}

// recordResponse records an answer to AppendEntries.
func (a *ackTracker) recordResponse(id raft.ServerID, sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.last[id]
	back := sent.After(was.failed) // a pipeline's answer can be recorded after a later request has failed
	was.unreachable = was.unreachable && !back
	if resp.Term == req.Term {
		was.seen, was.lastLog = time.Now(), resp.LastLog
	}
	if req.Term > was.term || !resp.Success {
		was.match = 0
	}
	if resp.Success && req.Term >= was.term {
		was.match = max(was.match, req.PrevLogEntry+uint64(len(req.Entries)))
	}
	switch {
	case !resp.Success:
		was.caughtUp = time.Time{}
	case back && !isHeartbeat(req) && followerLagAfter(req) == 0:
		was.caughtUp = sent
	}
	if resp.Success && resp.Term == req.Term && (req.Term > was.term || (req.Term == was.term && sent.After(was.sent))) {
		was.term, was.sent = req.Term, sent
		close(a.changed)
		a.changed = make(chan struct{})
	}
	a.last[id] = was
}

// recordFailure records that a request was not answered.
func (a *ackTracker) recordFailure(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.last[id]
	was.failed, was.unreachable, was.caughtUp = time.Now(), true, time.Time{}
	a.last[id] = was
}

// recordNewMember records a node that is being added. Raft has not reached it yet, but it is not dead, and no other
// node with its name may replace it.
func (a *ackTracker) recordNewMember(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last[id] = ack{seen: time.Now()}
}

// lastAck returns what is known of a node.
func (a *ackTracker) lastAck(id raft.ServerID) ack {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last[id]
}

// recordLeadershipStart records that this node begins to lead.
func (a *ackTracker) recordLeadershipStart() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leaderSince = time.Now()
}

// timeSinceResponse returns how long ago a node last answered this leader. It is negative while that is unknown: after
// an election, each node has the time patience for its first answer. For a node that has not replied since the
// election, the result is a lower bound: the node may have replied to another leader until then.
func (a *ackTracker) timeSinceResponse(id raft.ServerID, grace time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	seen := a.last[id].seen
	if seen.Before(a.leaderSince) && time.Since(a.leaderSince) < grace {
		return -1
	}
	if seen.Before(a.leaderSince) {
		seen = a.leaderSince
	}
	return time.Since(seen)
}

// hasQuorumSince reports whether a majority of the voters, with this node, has answered in term a request that was
// sent at or after since. news is closed when that may have changed.
func (a *ackTracker) hasQuorumSince(voters []raft.ServerID, self raft.ServerID, term uint64, since time.Time) (ok bool, changed <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	n, isVoter := 0, false
	for _, id := range voters {
		switch l := a.last[id]; {
		case id == self:
			n++
			isVoter = true
		case l.term == term && !l.sent.Before(since):
			n++
		}
	}
	return isVoter && n > len(voters)/2, a.changed
}

// lastQuorumTime returns the latest time for which majority is true, or the zero time. This node's own answer counts as
// given now.
func (a *ackTracker) lastQuorumTime(voters []raft.ServerID, self raft.ServerID, term uint64, now time.Time) (latest time.Time) {
	for _, id := range voters {
		since := now
		if id != self {
			since = a.lastAck(id).sent
		}
		if ok, _ := a.hasQuorumSince(voters, self, term, since); ok && since.After(latest) {
			latest = since
		}
	}
	return latest
}
