package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ackTracker records each follower's latest AppendEntries response, and when the request was sent. It provides the
// quorum check of the read index protocol; see confirmLeadership. Raft's VerifyLeader is not enough: it also counts
// responses to requests sent before the call, and responses from non-voters. Neither proves that this node is still
// the leader.
type ackTracker struct {
	appendBudget time.Duration // see Group.appendBudget

	mu          sync.Mutex
	last        map[raft.ServerID]ack
	leaderSince time.Time     // when this node last became the leader
	changed     chan struct{} // closed and replaced when a follower acknowledges a newer request
}

type ack struct {
	term        uint64
	sent        time.Time // when the latest acknowledged request was sent; has a monotonic reading
	seen        time.Time // when the latest response arrived
	lastLog     uint64    // the last log index that the follower reported
	match       uint64    // the highest index at which the follower's log is known to match the leader's
	failed      time.Time // when a request last failed
	reported    time.Time // when the follower's latest report arrived, or the follower came back
	unreachable bool      // no request sent after the last failure has had a response

	store storeTimes

	caughtUp time.Time // send time of the last request that brought the follower up to the commit index; zero after a failure
}

func newAckTracker(appendBudget time.Duration) *ackTracker {
	return &ackTracker{appendBudget: appendBudget, last: make(map[raft.ServerID]ack), changed: make(chan struct{})}
}

// recordResponse records a follower's response to AppendEntries.
func (a *ackTracker) recordResponse(id raft.ServerID, sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.last[id]
	back := sent.After(was.failed) // a pipelined response may be recorded after a later request has failed
	if was.unreachable || time.Since(was.seen) > time.Second {
		was.reported = time.Now() // a follower that has been away has had no chance to report
	}
	was.unreachable = was.unreachable && !back
	if resp.Term == req.Term {
		was.seen, was.lastLog = time.Now(), resp.LastLog
	}
	if req.Term > was.term || !resp.Success {
		was.match = 0
	}
	if match := req.PrevLogEntry + uint64(len(req.Entries)); resp.Success && req.Term >= was.term && match > was.match {
		was.match = match
		if len(req.Entries) > 0 {
			was.store.recordAppend(sent, a.appendBudget)
		}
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

// recordFailure marks a follower as unreachable after a failed request.
func (a *ackTracker) recordFailure(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.last[id]
	was.failed, was.unreachable, was.caughtUp = time.Now(), true, time.Time{}
	a.last[id] = was
}

// recordNewMember marks a node that is being added as just seen, although Raft has not contacted it yet. Otherwise
// it would count as dead, and another node with the same name could replace it.
func (a *ackTracker) recordNewMember(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last[id] = ack{seen: time.Now(), reported: time.Now()}
}

// recordReport records that a follower's own call has reached this node.
func (a *ackTracker) recordReport(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if was, known := a.last[id]; known {
		was.reported = time.Now()
		a.last[id] = was
	}
}

// timeWithoutReport returns how long a follower has responded to this leader without reporting to it.
func (a *ackTracker) timeWithoutReport(id raft.ServerID) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return min(time.Since(a.last[id].reported), time.Since(a.leaderSince))
}

// lastAck returns the recorded replication status of a follower.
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

// timeSinceResponse returns how long ago a node last responded to this leader. If the node has not responded since
// the election, the time is counted from the election, because the node may have responded to the previous leader
// until then. While that time is below grace, the result is -1, which means unknown.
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

// hasQuorumSince reports whether a quorum of voters, including this node, has acknowledged a request of the given
// term that was sent no earlier than since. The returned channel is closed when the result may have changed.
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

// lastQuorumTime returns the latest time for which hasQuorumSince is true, or the zero time. This node counts as
// having acknowledged at now.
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
