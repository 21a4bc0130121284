package failover

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// A voter that has lost contact with the leader polls the other voters. If a quorum has lost contact too, the voter
// with the most up-to-date log sends itself TimeoutNow, as in a leadership transfer. TimeoutNow skips Raft's
// pre-vote, so the poll serves as the pre-vote: a minority can never depose a leader. A node campaigns this way at
// most once per lost leader.

// leaderSilenceTimeout returns how long the leader may be silent before it counts as lost.
//
// An isolated leader steps down after half an election timeout anyway, so this longer value causes no extra
// elections. The value must also be below Raft's own timeout, because the detector cannot speed up a node that is
// already a candidate.
func (d *Detector) leaderSilenceTimeout() time.Duration { return d.cfg.ElectionTimeout * 3 / 4 }

// ownBallot returns this node's ballot, without the position of its log. d.mu must be held.
func (d *Detector) ownBallot() Ballot {
	if !d.host.CanVote() {
		return Ballot{}
	}
	// Use NewestTerm, because Raft clears the leader before it stores a candidate's new term. With the old term, a
	// running election would look like a newly lost leader.
	term := d.host.NewestTerm()
	r := d.host.Raft()
	_, leader := r.LeaderWithID()
	if leader != "" {
		d.lastLeaderTerm = term
	}
	role := r.State()
	heard := r.LastContact()
	lost := leader == "" || d.leaderDownAt.After(heard) || time.Since(heard) >= d.leaderSilenceTimeout()
	deaf := d.host.IsStoringVote() // a new leader's heartbeat may be waiting behind the write
	return Ballot{
		ID: d.cfg.ID, Term: max(term, d.campaignTerm), Standing: d.campaignTerm >= term, electionRunning: term > d.lastLeaderTerm,
		Misses:   role != raft.Leader && lost && !deaf,
		Eligible: role == raft.Follower && d.lastLeaderTerm > 0 && term <= d.lastLeaderTerm+1 && d.campaignTerm <= d.lastLeaderTerm,
	}
}

// withLogPosition sets the ballot's last log index and term, which Raft exposes together only through Stats.
func (d *Detector) withLogPosition(b Ballot) Ballot {
	stats := d.host.Raft().Stats()
	for _, of := range []string{"last_snapshot", "last_log"} {
		if index, _ := strconv.ParseUint(stats[of+"_index"], 10, 64); index >= b.LastIndex {
			b.LastIndex = index
			b.LastTerm, _ = strconv.ParseUint(stats[of+"_term"], 10, 64)
		}
	}
	return b
}

// ServePoll replies to the poll of another node, with this node's ballot.
func (d *Detector) ServePoll(request []byte) Ballot {
	d.mu.Lock()
	defer d.mu.Unlock()
	own := d.ownBallot()
	var other Ballot
	if own.ID == "" || json.Unmarshal(request, &other) != nil {
		return Ballot{}
	}
	own = d.withLogPosition(own)
	if other.outranks(own) {
		d.yielded = true
	} else {
		signal(d.changed)
	}
	return own
}

// maybeStartElection starts an election if this node has lost contact with the leader and wins a poll.
func (d *Detector) maybeStartElection(ctx context.Context) {
	d.mu.Lock()
	own := d.ownBallot()
	d.yielded = false
	d.mu.Unlock()
	if !own.Misses || !own.Eligible || !d.pollVoters(ctx, d.withLogPosition(own)) {
		return
	}
	d.mu.Lock()
	stands := !d.yielded && d.ownBallot() == own
	if stands {
		d.campaignTerm = own.Term + 1
	}
	d.mu.Unlock()
	if !stands {
		return
	}
	d.cfg.Logger.Warn("a quorum has lost the leader: starting an election", "term", own.Term+1)
	if err := d.host.StartElection(); err != nil && ctx.Err() == nil {
		d.cfg.Logger.Warn("could not start an early election; waiting for Raft's election timeout", "error", err)
	}
}

// pollVoters exchanges ballots with the other voters, and reports whether this node should campaign. After a quorum
// has replied it waits briefly for the rest, because two candidates that are unaware of each other would split the
// vote.
func (d *Detector) pollVoters(ctx context.Context, own Ballot) (won bool) {
	config := d.host.Raft().GetConfiguration().Configuration()
	all := peer.Voters(config)
	if !slices.Contains(all, d.cfg.ID) {
		return false
	}
	request, _ := json.Marshal(own)
	responses := make(chan Ballot, len(all))
	asked := 0
	for _, s := range config.Servers {
		if s.ID == d.cfg.ID || s.Suffrage != raft.Voter {
			continue
		}
		asked++
		d.host.Calls().Go(d.host.AddressOf(s), string(s.ID), rpc.KindPoll, request, func(reply []byte, err error) {
			var b Ballot
			if err != nil || json.Unmarshal(reply, &b) != nil {
				b = Ballot{}
			}
			responses <- b
		})
	}
	var others []Ballot
	timeout := time.NewTimer(d.cfg.ElectionTimeout / 4)
	defer timeout.Stop()
	for answered := 1; len(others) < asked; {
		select {
		case b := <-responses:
			others = append(others, b)
			if b.ID != "" {
				answered++
			}
			if answered > len(all)/2 {
				timeout.Reset(d.cfg.ElectionTimeout / 40)
			}
		case <-timeout.C:
			asked = 0
		case <-ctx.Done():
			return false
		}
	}
	return own.winsPoll(others, len(all)/2+1)
}
