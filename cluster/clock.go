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

// FreezeClock stops this node's decision clock at ns (Unix nanoseconds), or at the log's latest timestamp if that
// is later.
func (g *Group) FreezeClock(ns int64) { g.clock.freezeAt(ns) }

// RunClock undoes FreezeClock.
func (g *Group) RunClock() { g.clock.unfreeze() }

// Now estimates the cluster's decision clock in Unix nanoseconds, without contacting other nodes. The result is
// ahead of the leader's clock by no more than the drift between the nodes' monotonic clocks.
func (g *Group) Now() int64 { return g.clock.estimateNow() }

// Wall returns the wall time that a majority of the voters agree on, in Unix nanoseconds. If the local clock jumps,
// the result is wrong until the clocks are next compared.
func (g *Group) Wall() int64 { return g.clock.wallNow() }

// clusterClock is one node's view of the cluster's two clocks: the decision clock, which the leader uses to
// timestamp rate limit decisions (clock_leader.go), and the wall clock of a majority of the voters (clock_wall.go).
type clusterClock struct {
	host     clockHost
	id       raft.ServerID    // this node's Raft ID
	local    func() time.Time // this node's wall clock, with a monotonic reading
	state    *state.State     // knows the time of the last applied entry
	keyspace *engine.Keyspace // stores the latest timestamp, and the decision clock's offset from the majority's wall clock
	timeout  time.Duration    // how long to wait for other voters' clock readings
	log      *slog.Logger

	leader atomic.Pointer[leaderClock] // the clock of this node's latest term as leader; nil if it has never led
	frozen atomic.Int64                // the time at which tests have frozen the clock, in Unix ns, or notFrozen
	skew   atomic.Int64                // how far the local wall clock was ahead when it was rejected as skewed, in ns

	mu         sync.Mutex   // held while wallOffset or the keyspace's offset changes
	wallOffset atomic.Int64 // local wall clock minus the majority's wall clock, in ns
}

// clockHost is the part of Group that clusterClock depends on.
type clockHost interface {
	latestConfiguration() raft.Configuration
	addressOf(raft.Server) string
	peerCalls() Calls // nil: the node has no Raft port

	isElected() bool // Raft has made the node its leader
	isElectedIn(term uint64) bool
	Leads() bool // the node is elected and has started serving requests
}

// notFrozen is the value of clusterClock.frozen while the clock runs normally.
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

// clockReading is a node's report of its clocks, the reply to rpc.KindClock.
type clockReading struct {
	Expected int64 `json:"expected"` // time of the latest applied entry, plus the monotonic time since then; unix ns
	Agreed   bool  `json:"agreed"`   // Expected is reliable: the node's wall clock matched the last applied entry's timestamp
	Wall     int64 `json:"wall"`     // the node's wall clock, Unix ns
}

// clockSample is a voter's clockReading, with the local times at which the request was sent and the reply was
// received.
type clockSample struct {
	clockReading
	sent, received time.Time
}

// readLocal returns this node's clockReading.
func (c *clusterClock) readLocal() clockReading {
	applied := c.state.Clock()
	now := c.local()
	return clockReading{Expected: applied.Expected(now), Agreed: applied.Agreed, Wall: now.UnixNano()}
}

// sampleVoters requests clock readings from the other voters. It returns once the number of samples reaches enough,
// all calls have finished, or c.timeout has passed.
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
