package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/engine/limit"
)

// leaderClock is the time of decisions while this node leads. It starts at a time that a majority has agreed
// on, and then follows the monotonic clock, even if the wall clock changes.
type leaderClock struct {
	frozen *atomic.Int64 // notFrozen, or unix ns
	wall   func() time.Time

	mu     sync.Mutex
	anchor int64     // unix ns
	start  time.Time // the same moment on the monotonic clock
}

// now returns the time, or latest if that is later.
func (c *leaderClock) now(latest int64) int64 { return c.timeAt(c.wall(), latest) }

// timeAt is now for a reading of the monotonic clock.
func (c *leaderClock) timeAt(mono time.Time, latest int64) int64 {
	if at := c.frozen.Load(); at != notFrozen {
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

// skewTolerance is how far a wall clock may be ahead of the expected time.
const skewTolerance = 5 * time.Second

// chooseStartTime returns the time at which a new leader starts. It uses its own reading and those of others, which
// together are a majority.
//
// The log and the monotonic clocks say how late it is at least. If a node was running and has applied the
// last entry when that was new, this is about right. Then the leader's wall clock is used, unless it is more
// than skewTolerance ahead. If no node was running, as after a full restart, the median of the wall clocks is
// used. Of two it is the lower one, because a clock that is ahead gives units away, and one that is behind
// does not. If the leader's wall clock was ignored, ahead is how far it was ahead.
func chooseStartTime(own clockReading, others []clockReading) (now int64, ahead time.Duration) {
	earliest, live := own.Expected, own.Agreed
	walls := []int64{own.Wall}
	for _, r := range others {
		earliest = max(earliest, r.Expected)
		live = live || r.Agreed
		walls = append(walls, r.Wall)
	}
	expected := earliest
	if !live {
		slices.Sort(walls)
		expected = max(earliest, walls[(len(walls)-1)/2])
	}
	if own.Wall <= expected+int64(skewTolerance) {
		return max(own.Wall, earliest), 0
	}
	return expected, time.Duration(own.Wall - expected)
}

// startLeaderClock agrees with a majority on the time at which this leadership starts, and returns the new leader clock.
func (c *clusterClock) startLeaderClock(ctx context.Context, term uint64) (*leaderClock, error) {
	leader := &leaderClock{frozen: &c.frozen, wall: c.local}
	config := c.host.latestConfiguration()
	need := len(peer.Voters(config))/2 + 1
	var samples []clockSample
	for len(samples)+1 < need {
		if ctx.Err() != nil || !c.host.isElectedIn(term) {
			return nil, errDeposed
		}
		samples = c.sampleVoters(ctx, config, need-1)
		if len(samples)+1 < need {
			select {
			case <-ctx.Done():
			case <-time.After(retryPause):
			}
		}
	}
	var others []clockReading
	for _, s := range samples {
		others = append(others, s.clockReading)
	}
	at, ahead := chooseStartTime(c.readLocal(), others)
	leader.start = c.local()
	leader.anchor = at
	c.skew.Store(int64(ahead))
	c.updateWallOffsets(config, samples, leader)
	if ahead > 0 {
		c.log.Error("the wall clock of this node is refused: it is ahead of the time of the cluster, which goes on without it",
			"ahead", ahead.Round(time.Millisecond), "advice", "set the clock of this machine")
	}
	c.leader.Store(leader)
	return leader, nil
}

// advanceLeaderClock lets the leader's clock go on from the time of an imported state, if that is later. Otherwise time would stand
// still until the clock had caught up.
func (c *clusterClock) advanceLeaderClock(leader *leaderClock, latest int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	skip := latest - leader.now(0)
	if skip <= 0 || c.frozen.Load() != notFrozen {
		return
	}
	leader.mu.Lock()
	leader.anchor += skip
	leader.mu.Unlock()
	c.keyspace.SetAhead(c.keyspace.Ahead() + skip)
}
