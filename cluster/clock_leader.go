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

// leaderClock is the decision clock while this node is the leader. It starts at a time derived from a majority's
// clock readings and then follows the monotonic clock, so wall clock changes do not affect it.
type leaderClock struct {
	frozen *atomic.Int64 // points to clusterClock.frozen
	wall   func() time.Time

	mu     sync.Mutex
	anchor int64     // the clock's value at start, Unix ns
	start  time.Time // the monotonic reading that corresponds to anchor
}

// now returns the clock's current value, or latest if that is later. Both are Unix nanoseconds.
func (c *leaderClock) now(latest int64) int64 { return c.timeAt(c.wall(), latest) }

// timeAt returns the clock's value at the monotonic reading mono, or latest if that is later.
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

// chooseStartTime returns the initial value of a new leader's decision clock. own and others together are the
// readings of a majority.
//
// The highest Expected reading is a lower bound on the current time. If any reading has Agreed set, that bound is
// also the estimate of the current time. Otherwise, as after a restart of all nodes, the estimate is the median of
// the wall clocks. For an even count it is the lower median, because a fast clock would refill limits early and a
// slow clock would not.
//
// The leader's own wall clock is used unless it is more than skewTolerance ahead of the estimate. In that case the
// estimate is used, and ahead is the difference. The result is never below the lower bound.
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

// startLeaderClock collects clock readings from a majority, and returns the decision clock for this term.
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
		c.log.Error("clock skew: ignoring this node's wall clock, which is ahead of the cluster's time",
			"ahead", ahead.Round(time.Millisecond), "advice", "set the clock of this machine")
	}
	c.leader.Store(leader)
	return leader, nil
}

// advanceLeaderClock moves the leader's clock forward to latest, the timestamp of an imported state. Otherwise
// decision time would stand still until the clock reached that timestamp.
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
