package cluster

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// A commit takes one sync, but a vote takes six: the term, the candidate and the vote's term are a bbolt transaction
// each. An election can take the candidate's vote and then a voter's. So on disks that are fast enough to serve, a
// fixed election timeout could end every election before its votes arrive.

const (
	maxElectionTimeouts = 10 // the cap of an election's time, in election timeouts

	// After a vote, a node denies pre-votes for the election timeout divided by this, which is two round trips.
	voteGraceDivisor = 2
)

// electionTimer gives elections the time that their votes need. It wraps Raft's stable store, to time this node's own
// votes.
type electionTimer struct {
	raft.StableStore
	g *Group

	mu          sync.Mutex
	slowestVote time.Duration // since the last leader that has lasted; capped, see setSlowestVote
	leaderless  time.Time     // when resetIfLeaderLasts last found no leader, or a new term
	term        uint64        // at the last call of resetIfLeaderLasts
	writing     bool          // a term or a vote is being stored
	voted       time.Time     // when this node last stored a vote
}

func (e *electionTimer) SetUint64(key []byte, val uint64) error {
	e.setWriting(true)
	defer e.setWriting(false)
	return e.StableStore.SetUint64(key, val)
}

// Set stores a vote, which is two of its three transactions; see watchedLog.Set.
func (e *electionTimer) Set(key, val []byte) error {
	e.setWriting(true)
	defer e.setWriting(false)
	begun := time.Now()
	err := e.StableStore.Set(key, val)
	e.allowForVote(time.Since(begun) * 3 / 2)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.voted = time.Now()
	return err
}

func (e *electionTimer) setWriting(writing bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.writing = writing
}

// isWriting reports whether this node is storing a term or a vote.
func (e *electionTimer) isWriting() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.writing
}

// isVoting reports whether this node is voting, has just voted, or is a candidate whose votes may still come. It then
// denies pre-votes. Otherwise a node with a fast disk, which times out while the others store their votes, would end
// each election.
func (e *electionTimer) isVoting() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	grace := e.g.cfg.ElectionTimeout / voteGraceDivisor
	if e.g.raft.State() == raft.Candidate {
		grace += e.slowestVote
	}
	return e.writing || time.Since(e.voted) < grace
}

// allowForVote extends this node's next elections after a vote, its own or a peer's, has taken the given time.
func (e *electionTimer) allowForVote(took time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.g.isReady() && took > e.slowestVote && !e.g.bugs.Has(seeded.FixedElection) {
		e.setSlowestVote(took)
	}
}

// awaitPreVoteRetry pauses for as long as a round normally takes, and reports whether a pre-vote that began at the given
// time should be repeated. Raft gives a round that has lost its pre-vote as much time as an election, so an extended
// round would otherwise just wait.
func (e *electionTimer) awaitPreVoteRetry(term uint64, begun time.Time) bool {
	g := e.g
	pause := g.cfg.ElectionTimeout + rand.N(g.cfg.ElectionTimeout)
	if !g.isReady() || time.Since(begun)+pause > 2*(g.raft.ReloadableConfig().ElectionTimeout-g.cfg.ElectionTimeout) {
		return false
	}
	select {
	case <-g.ctx.Done():
		return false
	case <-time.After(pause):
	}
	return g.raft.State() == raft.Candidate && g.disk.term.Load() < term
}

// resetIfLeaderLasts restores the configured timeout once a leader has lasted as long as an election may take. A
// leader that is deposed as soon as the slow voters hear of it must not make the next election start from scratch. It
// is called once per reportInterval.
func (e *electionTimer) resetIfLeaderLasts() {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.g.raft
	_, leader := r.LeaderWithID()
	led := leader != "" && r.State() != raft.Candidate // a candidate's leader may be gone; see forgetLostLeader
	if term := r.CurrentTerm(); !led || term != e.term {
		e.term, e.leaderless = term, time.Now()
	}
	if e.slowestVote > 0 && time.Since(e.leaderless) >= r.ReloadableConfig().ElectionTimeout {
		e.setSlowestVote(0)
	}
}

// setSlowestVote changes only the candidate's timer. Raft's heartbeat timeout, which detects a lost leader, stays.
func (e *electionTimer) setSlowestVote(took time.Duration) {
	configured := e.g.cfg.ElectionTimeout
	e.slowestVote = min(took, (maxElectionTimeouts-1)*configured/2)
	e.g.reloadRaftConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = configured + 2*e.slowestVote })
}
