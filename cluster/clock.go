package cluster

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// FreezeClock stops the clock of this node's decisions at ns, unix time, or at the latest time of the log if
// that is later.
func (g *Group) FreezeClock(ns int64) { g.clock.freezeAt(ns) }

// RunClock starts the clock again.
func (g *Group) RunClock() { g.clock.unfreeze() }

// Now returns the time of decisions, unix ns, without asking other nodes. It is not ahead of the leader's by
// more than the monotonic clocks differ.
func (g *Group) Now() int64 { return g.clock.estimateNow() }

// Wall returns the wall clock of a majority of the voters, unix ns. After a step of this node's own clock it is wrong
// until the next comparison.
func (g *Group) Wall() int64 { return g.clock.wallNow() }

// clusterClock is one node's view of the cluster's two times: the time of decisions, which the leader keeps
// (clock_leader.go), and the wall clock of a majority of the voters (clock_wall.go).
type clusterClock struct {
	host     clockHost
	id       raft.ServerID    // of this node
	local    func() time.Time // this node's wall clock, with a monotonic reading
	state    *state.State     // knows the time of the last applied entry
	keyspace *engine.Keyspace // keeps the latest time, and how far decisions are ahead of the majority's wall clock
	timeout  time.Duration    // for the readings of other voters
	log      *slog.Logger

	leader atomic.Pointer[leaderClock] // of this node's last leadership; nil: it has never led
	frozen atomic.Int64                // the test clock: notFrozen, or unix ns
	skew   atomic.Int64                // ns by which the local clock was ahead when the cluster ignored it

	mu         sync.Mutex   // held while wallOffset or the keyspace's offset changes
	wallOffset atomic.Int64 // ns by which the local clock is ahead of the majority's
}

// clockHost is the node as its clusterClock sees it.
type clockHost interface {
	latestConfiguration() raft.Configuration
	addressOf(raft.Server) string
	peerCalls() Calls // nil: the node has no Raft port

	isElected() bool // Raft has made the node its leader
	isElectedIn(term uint64) bool
	Leads() bool // the node is elected, and has begun to decide
}

// notFrozen is the value of the test clock while the real clock runs.
const notFrozen = -1

func (c *clusterClock) freezeAt(ns int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.frozen.Store(ns)
	c.keyspace.SetAhead(0)
}

func (c *clusterClock) unfreeze() { c.frozen.Store(notFrozen) }

func (c *clusterClock) estimateNow() int64 {
	latest := c.keyspace.Latest()
	if at := c.frozen.Load(); at != notFrozen {
		return max(at, latest)
	}
	return max(c.state.Clock().Expected(c.local()), latest)
}

func (c *clusterClock) wallNow() int64 { return c.local().UnixNano() - c.wallOffset.Load() }

// clockReading is what a node tells a new leader about its clocks.
type clockReading struct {
	Expected int64 `json:"expected"` // time of the latest applied entry, plus the monotonic time since then; unix ns
	Agreed   bool  `json:"agreed"`   // its wall clock agreed when it applied that entry, so Expected is about right
	Wall     int64 `json:"wall"`     // its wall clock
}

// clockSample is a voter's reading, taken between two instants of this node's monotonic clock.
type clockSample struct {
	clockReading
	sent, received time.Time
}

// readLocal returns what this node's clocks say.
func (c *clusterClock) readLocal() clockReading {
	applied := c.state.Clock()
	now := c.local()
	return clockReading{Expected: applied.Expected(now), Agreed: applied.Agreed, Wall: now.UnixNano()}
}

// sampleVoters asks the other voters for their readings, until enough of them have answered or it has taken too
// long.
func (c *clusterClock) sampleVoters(ctx context.Context, config raft.Configuration, enough int) (got []clockSample) {
	calls := c.host.peerCalls()
	if enough == 0 || calls == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	replies := make(chan *clockSample, len(config.Servers))
	asked := 0
	sent := c.local()
	for _, s := range config.Servers {
		if s.ID == c.id || s.Suffrage != raft.Voter {
			continue
		}
		asked++
		calls.Go(c.host.addressOf(s), string(s.ID), rpc.KindClock, nil, func(b []byte, err error) {
			var r *clockReading
			if err != nil || json.Unmarshal(b, &r) != nil || r == nil {
				replies <- nil
				return
			}
			replies <- &clockSample{*r, sent, c.local()}
		})
	}
	for ; asked > 0 && len(got) < enough; asked-- {
		select {
		case r := <-replies:
			if r != nil {
				got = append(got, *r)
			}
		case <-ctx.Done():
			return got
		}
	}
	return got
}
