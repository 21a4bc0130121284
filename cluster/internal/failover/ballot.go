package failover

import (
	"cmp"

	"github.com/hashicorp/raft"
)

// Ballot is both the request and the reply of a poll, in which voters agree that the leader is lost and pick a
// candidate. Its JSON is part of the node protocol. The zero value is an abstention.
type Ballot struct {
	ID        raft.ServerID `json:"id"`
	Term      uint64        `json:"term"`
	LastTerm  uint64        `json:"last_term"`
	LastIndex uint64        `json:"last_index"`
	Misses    bool          `json:"misses"`   // the sender has no leader, or its leader is down or silent
	Eligible  bool          `json:"eligible"` // the sender is able to become a candidate
	Standing  bool          `json:"standing"` // the sender has won a poll and is a candidate for Term

	electionRunning bool // no leader has been seen in Term, so an election is under way
}

// compareLog compares the two logs by Raft's up-to-date rule: last term first, then last index.
func (b Ballot) compareLog(o Ballot) int {
	return cmp.Or(cmp.Compare(b.LastTerm, o.LastTerm), cmp.Compare(b.LastIndex, o.LastIndex))
}

func (b Ballot) outranks(o Ballot) bool {
	return b.Eligible && cmp.Or(b.compareLog(o), cmp.Compare(o.ID, b.ID)) > 0
}

// wouldVoteFor reports whether b would vote for the candidate.
func (b Ballot) wouldVoteFor(candidate Ballot) bool { return b.Misses && b.compareLog(candidate) <= 0 }

// winsPoll reports whether b's node should start an election, given the ballots of the other voters.
func (b Ballot) winsPoll(others []Ballot, quorum int) bool {
	// Do not disturb a running election, unless the candidate's log is behind this node's log. The candidate can be
	// behind if the old leader's last entry reached this node after the candidate's poll.
	votes := 1
	open := !b.electionRunning
	for _, o := range others {
		if o.Term > b.Term || o.outranks(b) {
			return false
		}
		if o.wouldVoteFor(b) {
			votes++
			open = open || (o.Standing && o.Term == b.Term && o.compareLog(b) < 0)
		}
	}
	return open && votes >= quorum
}
