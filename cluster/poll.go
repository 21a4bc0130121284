package cluster

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// A voter that misses the leader polls the others. If a quorum misses it too, the one with the newest log sends
// itself TimeoutNow, as a leader would in a transfer. That skips Raft's pre-vote, so the poll takes its place: a
// minority never deposes a leader. A node stands once for each lost leader.

// ballot is the request and the response of a poll. The zero value abstains, and is what the refusal of a node
// before version 3 of the protocol decodes to.
type ballot struct {
	ID        raft.ServerID `json:"id"`
	Term      uint64        `json:"term"`
	LastTerm  uint64        `json:"last_term"`
	LastIndex uint64        `json:"last_index"`
	Misses    bool          `json:"misses"`   // it has no leader, or one that is down or silent
	Eligible  bool          `json:"eligible"` // it would stand
	Standing  bool          `json:"standing"` // a poll has made it a candidate for Term

	late bool // Term has had no leader, so an election is under way
}

// compareLog orders logs as Raft does for a vote.
func (b ballot) compareLog(o ballot) int {
	return cmp.Or(cmp.Compare(b.LastTerm, o.LastTerm), cmp.Compare(b.LastIndex, o.LastIndex))
}

func (b ballot) outranks(o ballot) bool {
	return b.Eligible && cmp.Or(b.compareLog(o), cmp.Compare(o.ID, b.ID)) > 0
}

// supports reports whether b would vote for the candidate.
func (b ballot) supports(candidate ballot) bool { return b.Misses && b.compareLog(candidate) <= 0 }

// wins reports whether b should stand, given the responses of other voters.
func (b ballot) wins(others []ballot, quorum int) bool {
	// An election under way is left alone, unless this node had to refuse its candidate: the last entry of the lost
	// leader can arrive after the poll.
	votes, open := 1, !b.late
	for _, o := range others {
		if o.Term > b.Term || o.outranks(b) {
			return false
		}
		if o.supports(b) {
			votes++
			open = open || (o.Standing && o.Term == b.Term && o.compareLog(b) < 0)
		}
	}
	return open && votes >= quorum
}

// ballot is this node's, without the position of its log. failover.mu must be held.
func (g *Group) ballot() ballot {
	if !g.isReady() || g.ctx.Err() != nil || g.trans.silent() {
		return ballot{}
	}
	f := &g.failover
	// Raft forgets the leader before it stores a candidate's term. With the old term, that would look like a lost leader.
	term := g.disk.term.Load()
	_, leader := g.raft.LeaderWithID()
	if leader != "" {
		f.led = term
	}
	role, heard := g.raft.State(), g.raft.LastContact()
	return ballot{
		ID: g.id, Term: max(term, f.stood), Standing: f.stood >= term, late: term > f.led,
		Misses:   role != raft.Leader && (leader == "" || f.down.After(heard) || time.Since(heard) >= g.silenceLimit()),
		Eligible: role == raft.Follower && f.led > 0 && term <= f.led+1 && f.stood <= f.led,
	}
}

// withLog adds the position of the log, which Raft reveals only among its statistics.
func (g *Group) withLog(b ballot) ballot {
	stats := g.raft.Stats()
	for _, of := range []string{"last_snapshot", "last_log"} {
		if index, _ := strconv.ParseUint(stats[of+"_index"], 10, 64); index >= b.LastIndex {
			b.LastIndex = index
			b.LastTerm, _ = strconv.ParseUint(stats[of+"_term"], 10, 64)
		}
	}
	return b
}

func (g *Group) answerPoll(request []byte) ballot {
	f := &g.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	own := g.ballot()
	var other ballot
	if own.ID == "" || json.Unmarshal(request, &other) != nil {
		return ballot{}
	}
	own = g.withLog(own)
	if other.outranks(own) {
		f.yielded = true
	} else {
		signal(f.changed)
	}
	return own
}

// standIfAgreed starts an election if this node misses the leader and wins a poll.
func (g *Group) standIfAgreed() {
	f := &g.failover
	f.mu.Lock()
	own := g.ballot()
	f.yielded = false
	f.mu.Unlock()
	if !own.Misses || !own.Eligible || !g.poll(g.withLog(own)) {
		return
	}
	f.mu.Lock()
	stands := !f.yielded && g.ballot() == own
	if stands {
		f.stood = own.Term + 1
	}
	f.mu.Unlock()
	if !stands {
		return
	}
	g.log.Warn("a quorum has lost the leader: starting an election", "term", own.Term+1)
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.id)}}
	if err := g.trans.TimeoutNow(g.id, raft.ServerAddress(g.addr()), request, new(raft.TimeoutNowResponse)); err != nil && g.ctx.Err() == nil {
		g.log.Warn("the election waits for the timeout", "error", err)
	}
}

// poll asks the other voters. Even with a quorum it waits a moment for the rest, because two
// candidates that have not heard of each other would split the vote.
func (g *Group) poll(own ballot) (won bool) {
	config := g.config()
	all := peer.Voters(config)
	if !slices.Contains(all, g.id) {
		return false
	}
	request, _ := json.Marshal(own)
	responses, asked := make(chan ballot, len(all)), 0
	for _, s := range config.Servers {
		if s.ID == g.id || s.Suffrage != raft.Voter {
			continue
		}
		asked++
		g.calls.Go(g.addressOf(s), string(s.ID), rpc.KindPoll, request, func(reply []byte, err error) {
			var b ballot
			if err != nil || json.Unmarshal(reply, &b) != nil {
				b = ballot{}
			}
			responses <- b
		})
	}
	var others []ballot
	timeout := time.NewTimer(g.cfg.ElectionTimeout / 4)
	defer timeout.Stop()
	for answered := 1; len(others) < asked; {
		select {
		case b := <-responses:
			others = append(others, b)
			if b.ID != "" {
				answered++
			}
			if answered > len(all)/2 {
				timeout.Reset(g.cfg.ElectionTimeout / 40)
			}
		case <-timeout.C:
			asked = 0
		case <-g.ctx.Done():
			return false
		}
	}
	return own.wins(others, len(all)/2+1)
}
