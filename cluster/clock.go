package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/limit"
)

// runs is the value of Group.frozen, the test clock, while the real one runs.
const runs = -1

// FreezeClock stops the clock of this node's decisions at ns, unix time, or at the latest time of the log if
// that is later.
func (g *Group) FreezeClock(ns int64) {
	g.wall.mu.Lock()
	defer g.wall.mu.Unlock()
	g.frozen.Store(ns)
	g.cfg.Keyspace.SetAhead(0)
}

// RunClock starts the clock again.
func (g *Group) RunClock() { g.frozen.Store(runs) }

// leaderClock is the time of decisions while this node leads. It starts at a time that a majority has agreed
// on, and then follows the monotonic clock, even if the wall clock changes.
type leaderClock struct {
	frozen *atomic.Int64 // runs, or unix ns
	wall   func() time.Time

	mu     sync.Mutex
	anchor int64     // unix ns
	start  time.Time // the same moment on the monotonic clock
}

// now returns the time, or latest if that is later.
func (c *leaderClock) now(latest int64) int64 { return c.at(c.wall(), latest) }

// at is now for a reading of the monotonic clock.
func (c *leaderClock) at(mono time.Time, latest int64) int64 {
	if at := c.frozen.Load(); at != runs {
		return max(at, latest)
	}
	c.mu.Lock()
	t := c.anchor + int64(mono.Sub(c.start))
	c.mu.Unlock()
	return min(max(t, latest, 0), limit.MaxTime)
}

// reset sets the clock to the wall clock.
func (c *leaderClock) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start = c.wall()
	c.anchor = c.start.UnixNano()
}

// skipTo lets the leader's clock go on from the time of an imported state, if that is later. Otherwise time would stand
// still until the clock had caught up.
func (g *Group) skipTo(c *leaderClock, latest int64) {
	g.wall.mu.Lock()
	defer g.wall.mu.Unlock()
	skip := latest - c.now(0)
	if skip <= 0 || g.frozen.Load() != runs {
		return
	}
	c.mu.Lock()
	c.anchor += skip
	c.mu.Unlock()
	g.cfg.Keyspace.SetAhead(g.cfg.Keyspace.Ahead() + skip)
}

// Now returns the time of decisions, unix ns, without asking other nodes. It is not ahead of the leader's by
// more than the monotonic clocks differ.
func (g *Group) Now() int64 {
	latest := g.cfg.Keyspace.Latest()
	if at := g.frozen.Load(); at != runs {
		return max(at, latest)
	}
	return max(g.state.Clock().Expected(g.cfg.Now()), latest)
}

// reading is what a node tells a new leader about its clocks.
type reading struct {
	Expected int64 `json:"expected"` // time of the latest applied entry, plus the monotonic time since then; unix ns
	Agreed   bool  `json:"agreed"`   // its wall clock agreed when it applied that entry, so Expected is about right
	Wall     int64 `json:"wall"`     // its wall clock
}

// skewTolerance is how far a wall clock may be ahead of the expected time.
const skewTolerance = 5 * time.Second

// startTime returns the time at which a new leader starts. It uses its own reading and those of others, which
// together are a majority.
//
// The log and the monotonic clocks say how late it is at least. If a node was running and has applied the
// last entry when that was new, this is about right. Then the leader's wall clock is used, unless it is more
// than skewTolerance ahead. If no node was running, as after a full restart, the median of the wall clocks is
// used. Of two it is the lower one, because a clock that is ahead gives units away, and one that is behind
// does not. If the leader's wall clock was ignored, ahead is how far it was ahead.
func startTime(own reading, others []reading) (now int64, ahead time.Duration) {
	least, live := own.Expected, own.Agreed
	walls := []int64{own.Wall}
	for _, r := range others {
		least = max(least, r.Expected)
		live = live || r.Agreed
		walls = append(walls, r.Wall)
	}
	expected := least
	if !live {
		slices.Sort(walls)
		expected = max(least, walls[(len(walls)-1)/2])
	}
	if own.Wall <= expected+int64(skewTolerance) {
		return max(own.Wall, least), 0
	}
	return expected, time.Duration(own.Wall - expected)
}

// leaderClock agrees with a majority on the time at which this leadership starts.
func (g *Group) leaderClock(ctx context.Context, term uint64) (*leaderClock, error) {
	c := &leaderClock{frozen: &g.frozen, wall: g.cfg.Now}
	config := g.config()
	need := len(peer.Voters(config))/2 + 1
	var samples []sample
	for len(samples)+1 < need {
		if ctx.Err() != nil || g.raft.CurrentTerm() != term || g.raft.State() != raft.Leader {
			return nil, errDeposed
		}
		samples = g.askClocks(ctx, config, need-1)
		if len(samples)+1 < need {
			select {
			case <-ctx.Done():
			case <-time.After(leadPause):
			}
		}
	}
	var others []reading
	for _, s := range samples {
		others = append(others, s.reading)
	}
	at, ahead := startTime(g.reading(), others)
	c.start, c.anchor = g.cfg.Now(), at
	g.skew.Store(int64(ahead))
	g.measureWall(config, samples, c)
	if ahead > 0 {
		g.log.Error("the wall clock of this node is refused: it is ahead of the time of the cluster, which goes on without it",
			"ahead", ahead.Round(time.Millisecond), "advice", "set the clock of this machine")
	}
	return c, nil
}

// reading returns what this node's clocks say.
func (g *Group) reading() reading {
	c := g.state.Clock()
	now := g.cfg.Now()
	return reading{Expected: c.Expected(now), Agreed: c.Agreed, Wall: now.UnixNano()}
}

// askClocks asks the other voters for their readings, until enough of them have answered or it has taken too
// long.
func (g *Group) askClocks(ctx context.Context, config raft.Configuration, enough int) (got []sample) {
	if enough == 0 || g.calls == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.ElectionTimeout)
	defer cancel()
	answers, asked := make(chan *sample, len(config.Servers)), 0
	sent := g.cfg.Now()
	for _, s := range config.Servers {
		if s.ID == g.id || s.Suffrage != raft.Voter {
			continue
		}
		asked++
		g.calls.Go(g.addressOf(s), string(s.ID), rpc.KindClock, nil, func(b []byte, err error) {
			var r *reading
			if err != nil || json.Unmarshal(b, &r) != nil || r == nil {
				answers <- nil
				return
			}
			answers <- &sample{*r, sent, g.cfg.Now()}
		})
	}
	for ; asked > 0 && len(got) < enough; asked-- {
		select {
		case r := <-answers:
			if r != nil {
				got = append(got, *r)
			}
		case <-ctx.Done():
			return got
		}
	}
	return got
}
