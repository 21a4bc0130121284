package failover

import (
	"cmp"

	"github.com/hashicorp/raft"
)

// Ballot is the request and the reply of a poll. The JSON is part of the node protocol. The zero value abstains, and is
// what the error reply of a node before version 3 of the protocol decodes to.
type Ballot struct {
	ID        raft.ServerID `json:"id"`
	Term      uint64        `json:"term"`
	LastTerm  uint64        `json:"last_term"`
	LastIndex uint64        `json:"last_index"`
	Misses    bool          `json:"misses"`   // it has no leader, or one that is down or silent
	Eligible  bool          `json:"eligible"` // it would stand
	Standing  bool          `json:"standing"` // a poll has made it a candidate for Term

	electionRunning bool // Term has had no leader, so an election is under way
}

// compareLog orders logs as Raft does for a vote.
func (b Ballot) compareLog(o Ballot) int {
	return cmp.Or(cmp.Compare(b.LastTerm, o.LastTerm), cmp.Compare(b.LastIndex, o.LastIndex))
}

func (b Ballot) outranks(o Ballot) bool {
	return b.Eligible && cmp.Or(b.compareLog(o), cmp.Compare(o.ID, b.ID)) > 0
}

// wouldVoteFor reports whether b would vote for the candidate.
func (b Ballot) wouldVoteFor(candidate Ballot) bool { return b.Misses && b.compareLog(candidate) <= 0 }

// winsPoll reports whether b should stand, given the responses of other voters.
func (b Ballot) winsPoll(others []Ballot, quorum int) bool {
	// An election under way is left alone, unless this node had to refuse its candidate: the last entry of the lost
	// leader can arrive after the poll.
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
