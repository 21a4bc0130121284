package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// acks remembers when each node last answered this leader, and when the request was sent.
// Raft's own VerifyLeader also counts answers to requests that were sent before it was
// called, and those of nodes without a vote. Neither proves that this node leads now.
type acks struct {
	mu   sync.Mutex
	last map[raft.ServerID]ack
	led  time.Time     // when this node began to lead, the last time
	news chan struct{} // closed when last changes
}

type ack struct {
	term    uint64
	sent    time.Time // of the request; with a monotonic reading
	seen    time.Time // when the answer came
	lastLog uint64    // the node's last index, as it said
	match   uint64    // the last index at which its log is known to equal this leader's
	failed  time.Time // when a request last went unanswered
	lost    bool      // no request sent since then was answered

	caughtUp time.Time // when the last request was sent that left it with all committed entries; zero after a failure
}

func newAcks() *acks {
	return &acks{last: make(map[raft.ServerID]ack), news: make(chan struct{})}
}

// note records an answer to AppendEntries.
func (a *acks) note(id raft.ServerID, sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.last[id]
	back := sent.After(was.failed) // a pipeline's answer can be recorded after a later request has failed
	was.lost = was.lost && !back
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
	case back && !isHeartbeat(req) && lagAfter(req) == 0:
		was.caughtUp = sent
	}
	if resp.Success && resp.Term == req.Term && (req.Term > was.term || (req.Term == was.term && sent.After(was.sent))) {
		was.term, was.sent = req.Term, sent
		close(a.news)
		a.news = make(chan struct{})
	}
	a.last[id] = was
}

// noteFailure records that a request was not answered.
func (a *acks) noteFailure(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.last[id]
	was.failed, was.lost, was.caughtUp = time.Now(), true, time.Time{}
	a.last[id] = was
}

// noteNew records a node that is being added. Raft has not reached it yet, but it is not dead, and no other
// node with its name may replace it.
func (a *acks) noteNew(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last[id] = ack{seen: time.Now()}
}

// of returns what is known of a node.
func (a *acks) of(id raft.ServerID) ack {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last[id]
}

// noteLeading records that this node begins to lead.
func (a *acks) noteLeading() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.led = time.Now()
}

// silence returns how long ago a node last answered this leader. It is negative while that is unknown: after
// an election, each node has the time patience for its first answer. For a node that has not replied since the
// election, the result is a lower bound: the node may have replied to another leader until then.
func (a *acks) silence(id raft.ServerID, patience time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	seen := a.last[id].seen
	if seen.Before(a.led) && time.Since(a.led) < patience {
		return -1
	}
	if seen.Before(a.led) {
		seen = a.led
	}
	return time.Since(seen)
}

// majority reports whether a majority of the voters, with this node, has answered in term a request that was
// sent at or after since. news is closed when that may have changed.
func (a *acks) majority(voters []raft.ServerID, self raft.ServerID, term uint64, since time.Time) (ok bool, news <-chan struct{}) {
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
	return isVoter && n > len(voters)/2, a.news
}

// majoritySince returns the latest time for which majority is true, or the zero time. This node's own answer counts as
// given now.
func (a *acks) majoritySince(voters []raft.ServerID, self raft.ServerID, term uint64, now time.Time) (latest time.Time) {
	for _, id := range voters {
		since := now
		if id != self {
			since = a.of(id).sent
		}
		if ok, _ := a.majority(voters, self, term, since); ok && since.After(latest) {
			latest = since
		}
	}
	return latest
}
