package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
)

// Raft alone replaces a leader after two to three election timeouts: it looks for silence only now and then, and a
// follower refuses pre-votes until it has looked. This failure detector is quicker, and starts a poll (poll.go).
// It only chooses when an election begins. Safety is still Raft's, and Raft's timers are the fallback.

// failover is what a node knows about the loss of its leader.
type failover struct {
	probe     func(ctx context.Context, addr, id string) ([]byte, error) // rpc.KindProbe on a new connection
	suspected chan struct{}                                              // the leader should be probed
	changed   chan struct{}                                              // Raft has news, or another voter misses the leader
	stalled   atomic.Uint64                                              // the term whose leader has stopped responding

	mu      sync.Mutex
	led     uint64    // the last term with a known leader
	down    time.Time // when the last probe began that found the leader down
	stood   uint64    // the last term for which a poll made this node a candidate
	yielded bool      // a better candidate has polled this node during its own poll
}

// firstProbePause is the pause after the first probe, and doubles. A dying process may close its listener last.
const firstProbePause = 2 * time.Millisecond

// silenceLimit is longer than the leader's lease of half a timeout. A leader that a quorum has not heard for so long
// steps down by itself, so the limit causes no additional elections. It is shorter than Raft's own, because a node
// that Raft has made a candidate cannot be hurried.
func (g *Group) silenceLimit() time.Duration { return g.cfg.ElectionTimeout * 3 / 4 }

// suspect has a node probed, if it is the leader.
func (g *Group) suspect(id string) {
	if id != "" && g.leader().peer == raft.ServerID(id) {
		signal(g.failover.suspected)
	}
}

// detectFailure is the goroutine that notices a lost leader.
func (g *Group) detectFailure() {
	idle := g.cfg.ElectionTimeout / 20
	pause := idle
	for {
		suspected := g.failover.suspected
		if pause < idle {
			suspected = nil // a flood of failing calls must not become a flood of probes
		}
		select {
		case <-g.ctx.Done():
			return
		case <-suspected:
			pause = firstProbePause / 2
		case <-g.failover.changed:
		case <-time.After(pause):
		}
		if pause < idle {
			g.probeLeader()
		}
		pause = min(2*pause, idle)
		g.noteStall()
		g.standIfAgreed()
	}
}

// probeLeader notes a leader that is not running, or has restarted or stepped down.
func (g *Group) probeLeader() {
	leader, begun := g.leader(), time.Now()
	if leader.peer == "" {
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.ElectionTimeout/4)
	defer cancel()
	reply, err := g.failover.probe(ctx, leader.addr, string(leader.peer))
	var n peer.Info
	if errors.Is(err, port.ErrDown) || (err == nil && json.Unmarshal(reply, &n) == nil && n.Leader == "") {
		g.failover.mu.Lock()
		g.failover.down = begun
		g.failover.mu.Unlock()
	}
}

// noteStall stops the forwarding to a leader that sends neither heartbeats nor replies to reports. A batch that
// waits here can still go to the next leader; one that was sent has an unknown outcome. Heartbeats alone would not
// do: they also pause while this node waits for its own disk.
func (g *Group) noteStall() {
	term, limit := g.raft.CurrentTerm(), max(g.cfg.ElectionTimeout*2/5, reportEvery*3/2)
	if n := g.news.Load(); n == nil || n.leader != g.leader().peer || time.Since(n.at) < limit || time.Since(g.raft.LastContact()) < limit {
		term = 0
	}
	g.failover.stalled.Store(term)
}

func (g *Group) leaderStalls() bool {
	term := g.failover.stalled.Load()
	return term != 0 && term == g.raft.CurrentTerm()
}

// signal wakes the reader of a channel with room for one value.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
