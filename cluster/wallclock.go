package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
)

const (
	wallEvery = time.Second // between two comparisons of the voters' clocks

	// wallTolerance is the error of an offset that is left alone. Clocks that NTP keeps differ by less, so their
	// offsets are exactly 0.
	wallTolerance = 100 * time.Millisecond
)

// wallClock is the wall clock of a majority of the voters, which absolute times and calendars follow. A minority
// cannot move it, even if it includes the leader. Each node measures it for itself, and nothing of it is stored.
// How far the time of decisions is ahead of it is kept in the keyspace.
type wallClock struct {
	mu  sync.Mutex   // held for a change
	own atomic.Int64 // how far this node's wall clock is ahead of it, ns
}

// sample is a voter's reading, taken between two instants of this node's monotonic clock.
type sample struct {
	reading
	sent, received time.Time
}

// wallRange is what a majority says of the wall clock at one instant, unix ns: one majority that it is not before
// from, and one that it is not after to. The range is wide if too few have answered to outvote a wrong clock.
type wallRange struct{ from, to int64 }

// majorityWall returns the range at now. There must be at least quorum samples.
func majorityWall(samples []sample, quorum int, now time.Time) wallRange {
	var from, to []int64
	for _, s := range samples {
		from, to = append(from, s.Wall+int64(now.Sub(s.received))), append(to, s.Wall+int64(now.Sub(s.sent)))
	}
	slices.Sort(from)
	slices.Sort(to)
	return wallRange{from[len(from)-quorum], to[quorum-1]}
}

// offset returns how far a clock that shows t is ahead of the range. That is held, the last result, unless a majority
// contradicts it.
func (r wallRange) offset(t int64, held time.Duration) time.Duration {
	least, most := time.Duration(t-r.to), time.Duration(t-r.from)
	switch {
	case least >= -wallTolerance && most <= wallTolerance:
		return 0
	case held < least-wallTolerance:
		held = least
	case held > most+wallTolerance:
		held = most
	}
	if held.Abs() <= wallTolerance {
		return 0
	}
	return held
}

// measureWall updates the offsets from the readings of other voters, if they are a majority with this node. c is this
// node's clock if it leads, and otherwise nil.
func (g *Group) measureWall(config raft.Configuration, samples []sample, c *leaderClock) {
	w := &g.wall
	w.mu.Lock()
	defer w.mu.Unlock()
	applied, now := g.state.Clock(), g.cfg.Now()
	expected := applied.Expected(now)
	for _, s := range samples {
		expected = max(expected, s.Expected+int64(now.Sub(s.received)))
	}
	if c != nil {
		expected = c.at(now, g.cfg.Keyspace.Latest())
	}
	all := peer.Voters(config)
	if slices.Contains(all, g.id) {
		samples = append(samples, sample{reading{Wall: now.UnixNano()}, now, now})
	}
	quorum := len(all)/2 + 1
	if len(samples) < quorum {
		return
	}
	wall := majorityWall(samples, quorum, now)
	w.own.Store(int64(wall.offset(now.UnixNano(), time.Duration(w.own.Load()))))
	ahead := wall.offset(expected, time.Duration(g.cfg.Keyspace.Ahead()))
	if c == nil {
		// The log says only how late it is at least, so a follower cannot tell that the time of decisions is behind.
		ahead = max(ahead, 0)
	}
	if g.frozen.Load() != runs {
		ahead = 0
	}
	g.cfg.Keyspace.SetAhead(int64(ahead.Round(time.Millisecond)))
	if now.UnixNano() <= expected+int64(skewTolerance) {
		g.skew.Store(0) // the clock that was refused has been set
	}
}

// watchWall is the goroutine that compares the clocks.
func (g *Group) watchWall() {
	ticker := time.NewTicker(wallEvery)
	defer ticker.Stop()
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-ticker.C:
		}
		config := g.config()
		samples := g.askClocks(g.ctx, config, len(config.Servers))
		switch {
		case g.term.Load() != 0:
			g.measureWall(config, samples, g.clock.Load())
		case g.raft.State() != raft.Leader: // a new leader measures when it has its clock
			g.measureWall(config, samples, nil)
		}
	}
}

// Wall returns the wall clock of a majority of the voters, unix ns. After a step of this node's own clock it is wrong
// until the next comparison.
func (g *Group) Wall() int64 { return g.cfg.Now().UnixNano() - g.wall.own.Load() }
