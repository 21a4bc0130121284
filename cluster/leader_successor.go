package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
)

// Every decision waits for the leader's disk, so a transfer without a named target goes to the voter that stores
// entries fastest. The leader times each follower's appends itself, round trip included. The length of a log only
// breaks a tie, because a healthy follower may lack the newest entries at any instant, and gets them within a round trip.

// equalDelay is the difference up to which two followers count as equally fast.
const equalDelay = 5 * time.Millisecond

// candidate is a voter that could take over the leadership.
type candidate struct {
	raft.Server
	ack
}

// chooseBestSuccessor returns the fastest reachable voter among members, and of equally fast ones the most up to date.
// It passes over the voters that fail isCaughtUp, unless all do. A nil isCaughtUp accepts every voter.
func (g *Group) chooseBestSuccessor(members []raft.Server, isCaughtUp func(ack) bool) (raft.Server, error) {
	var candidates []candidate
	for _, s := range members {
		a := g.acks.lastAck(s.ID)
		if s.ID != g.id && s.Suffrage == raft.Voter && !a.unreachable {
			candidates = append(candidates, candidate{Server: s, ack: a})
		}
	}
	if len(candidates) == 0 {
		return raft.Server{}, adminErrorf("the leadership was not handed over: no other voter is reachable")
	}
	// A voter that cannot call this node is the last choice, because it could not replicate to this node.
	candidates = preferCandidates(candidates, func(c candidate) bool { return g.acks.timeWithoutReport(c.ID) < g.callSilenceTimeout() })
	if isCaughtUp != nil {
		candidates = preferCandidates(candidates, func(c candidate) bool { return isCaughtUp(c.ack) })
	}
	return chooseFastest(candidates, g.requestInterval()).Server, nil
}

// requestInterval returns the longest time between two of Raft's requests to an idle follower, without pacing.
func (g *Group) requestInterval() time.Duration { return 2 * g.commitTimeout() }

// awaitRecentAcks gives the voters one requestInterval to respond after pacing was suspended. Until they have, a frozen
// follower cannot be told from a follower that was sent nothing.
func (g *Group) awaitRecentAcks(ctx context.Context) {
	interval := g.requestInterval()
	isAwaited := func(id raft.ServerID) bool {
		a := g.acks.lastAck(id)
		return id != g.id && !a.unreachable && time.Since(a.caughtUp) > interval
	}
	end := time.Now().Add(interval)
	for ctx.Err() == nil && time.Now().Before(end) && slices.ContainsFunc(peer.Voters(g.latestConfiguration()), isAwaited) {
		time.Sleep(time.Millisecond)
	}
}

// preferCandidates returns the candidates that pass a test, or all of them if none does.
func preferCandidates(all []candidate, passes func(candidate) bool) []candidate {
	if !slices.ContainsFunc(all, passes) {
		return all
	}
	return slices.DeleteFunc(all, func(c candidate) bool { return !passes(c) })
}

// chooseFastest returns the candidate with the least delay. That is its store time, or how far it has fallen behind the
// others if that is more, because a follower that has frozen keeps its last store time. A healthy follower falls behind
// by up to requestInterval.
func chooseFastest(candidates []candidate, requestInterval time.Duration) candidate {
	newest := slices.MaxFunc(candidates, func(a, b candidate) int { return a.caughtUp.Compare(b.caughtUp) }).caughtUp
	delayOf := func(c candidate) time.Duration {
		return max(c.store.peak, newest.Sub(c.caughtUp)-requestInterval)
	}
	least := delayOf(slices.MinFunc(candidates, func(a, b candidate) int { return cmp.Compare(delayOf(a), delayOf(b)) }))
	fastest := preferCandidates(candidates, func(c candidate) bool { return delayOf(c)-least <= equalDelay })
	return slices.MaxFunc(fastest, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.match, b.match), a.caughtUp.Compare(b.caughtUp))
	})
}
