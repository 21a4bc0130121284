package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/engine/grid"
)

// Absolute times and calendars follow the wall clock of a majority of the voters. A minority cannot move that clock,
// even if it includes the leader. Each node measures the clock for itself, and stores nothing.

const (
	wallCheckInterval = time.Second // how often the voters' clocks are compared

	// wallTolerance is the largest error in a clock offset that is ignored. NTP-synchronized clocks differ by less,
	// so their offsets are exactly 0.
	wallTolerance = 100 * time.Millisecond
)

// wallRange is an interval [from, to] that contains the majority's wall time at one instant, in Unix nanoseconds. A
// majority of the clocks are at or above the lower bound, and a majority are at or below the upper bound. The range
// is wide if too few voters replied to outvote a wrong clock.
type wallRange struct{ from, to int64 }

// majorityWallRange computes the wallRange at the local time now. It requires at least quorum samples.
func majorityWallRange(samples []clockSample, quorum int, now time.Time) wallRange {
	var from, to []int64
	for _, s := range samples {
		from, to = append(from, s.Wall+int64(now.Sub(s.received))), append(to, s.Wall+int64(now.Sub(s.sent)))
	}
	slices.Sort(from)
	slices.Sort(to)
	return wallRange{from[len(from)-quorum], to[quorum-1]}
}

// estimateOffset returns how far a clock that reads t is ahead of the majority's wall time. For stability it keeps
// the previous estimate unless the range contradicts it. Offsets within wallTolerance become 0.
func (r wallRange) estimateOffset(t int64, previous time.Duration) time.Duration {
	minOffset, maxOffset := time.Duration(t-r.to), time.Duration(t-r.from)
	switch {
	case minOffset >= -wallTolerance && maxOffset <= wallTolerance:
		return 0
	case previous < minOffset-wallTolerance:
		previous = minOffset
	case previous > maxOffset+wallTolerance:
		previous = maxOffset
	}
	if previous.Abs() <= wallTolerance {
		return 0
	}
	return previous
}

// updateWallOffsets recomputes how far the local wall clock and the decision clock are ahead of the majority's wall
// clock. It does nothing unless the samples and this node form a quorum. leader is nil on a follower.
func (c *clusterClock) updateWallOffsets(config raft.Configuration, samples []clockSample, leader *leaderClock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	applied := c.state.Clock()
	now := c.local()
	expected := applied.Expected(now)
	for _, s := range samples {
		expected = max(expected, s.Expected+int64(now.Sub(s.received)))
	}
	if leader != nil {
		expected = leader.timeAt(now, c.keyspace.Latest())
	}
	all := peer.Voters(config)
	if slices.Contains(all, c.id) {
		samples = append(samples, clockSample{clockReading{Wall: now.UnixNano()}, now, now})
	}
	quorum := len(all)/2 + 1
	if len(samples) < quorum {
		return
	}
	wall := majorityWallRange(samples, quorum, now)
	c.wallOffset.Store(int64(wall.estimateOffset(now.UnixNano(), time.Duration(c.wallOffset.Load()))))
	ahead := wall.estimateOffset(expected, time.Duration(c.keyspace.Ahead()))
	if leader == nil {
		// A follower knows only a lower bound on the decision clock, so it cannot conclude that the clock is
		// behind.
		ahead = max(ahead, 0)
	}
	if c.frozen.Load() != notFrozen {
		ahead = 0
	}
	c.keyspace.SetAhead(int64(ahead.Round(time.Millisecond)))
	if now.UnixNano() <= expected+int64(skewTolerance) {
		c.skew.Store(0) // the local clock is no longer skewed
	}
}

// watchWallClocks compares the voters' wall clocks every wallCheckInterval, until ctx ends.
func (c *clusterClock) watchWallClocks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), wallCheckInterval)):
		}
		config := c.host.latestConfiguration()
		samples := c.sampleVoters(ctx, config, len(config.Servers))
		switch {
		case c.host.Leads():
			c.updateWallOffsets(config, samples, c.leader.Load())
		case !c.host.isElected(): // a newly elected leader updates the offsets in startLeaderClock
			c.updateWallOffsets(config, samples, nil)
		}
	}
}
