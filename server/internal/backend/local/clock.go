package local

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// Clock is the decision clock of a single node, in unix ns. It follows the wall clock, but does not follow it
// backwards. The wall clock can be behind if it was set back, or if the saved state has a later time. Clock then
// keeps advancing with the monotonic clock, so that limits continue to refill. It is safe for concurrent use.
type Clock struct {
	read  func() time.Time // returns the wall and monotonic time
	start time.Time        // the origin for measuring elapsed monotonic time

	replaced bool // Clock.read is a custom time source, so timeAt must ignore the caller's time.Now reading

	// offset is added to the monotonic time since c.start to give the clock's time. It is raised whenever the wall
	// clock is found to be ahead. Only Reset lowers it.
	offset atomic.Int64

	// frozen is the time at which a test has frozen the clock, in unix ns. While the clock is not frozen, it holds
	// the constant running (-1).
	frozen atomic.Int64

	mu         sync.Mutex       // guards writes to wallOffset and keyspace
	wallOffset atomic.Int64     // how far this clock is ahead of the wall clock, ns, accurate to wallOffsetTolerance
	keyspace   *engine.Keyspace // notified when wallOffset changes; may be nil
}

// wallOffsetTolerance is the largest change of wallOffset that is ignored, in ns. The tolerance keeps the result of
// Ahead stable, and at 0 in normal operation.
const wallOffsetTolerance = int64(100 * time.Millisecond)

// running is the value of Clock.frozen while the clock runs.
const running = -1

// NewClockFrom returns a running clock that reads the time from now, or from time.Now if now is nil. latest is a lower
// bound for its start time, in Unix ns.
func NewClockFrom(now func() time.Time, latest int64) *Clock {
	c := &Clock{read: now, replaced: now != nil}
	if now == nil {
		c.read = time.Now
	}
	c.start = c.read()
	c.offset.Store(max(c.start.UnixNano(), latest))
	c.frozen.Store(running)
	c.updateWallOffset()
	return c
}

// Inform registers ks to be notified of the clock's offset from the wall clock, now and on every change.
func (c *Clock) Inform(ks *engine.Keyspace) {
	c.mu.Lock()
	c.keyspace = ks
	c.mu.Unlock()
	c.updateWallOffset()
}

// updateWallOffset measures and stores the offset from the wall clock. It takes the lower of two measurements,
// because a pause between reading the wall clock and the monotonic clock looks as if the wall clock was set back.
func (c *Clock) updateWallOffset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, first := c.nowAndWallOffset()
	_, second := c.nowAndWallOffset()
	ahead := min(first, second)
	switch held := c.wallOffset.Load(); {
	case ahead <= wallOffsetTolerance || c.frozen.Load() != running:
		ahead = 0
	case isWithinTolerance(ahead, held):
		ahead = held
	}
	ahead = int64(time.Duration(ahead).Round(time.Millisecond))
	c.wallOffset.Store(ahead)
	if c.keyspace != nil {
		c.keyspace.SetAhead(ahead)
	}
}

func isWithinTolerance(a, b int64) bool {
	return a-b <= wallOffsetTolerance && b-a <= wallOffsetTolerance
}

// Now returns the time in Unix ns, between 0 and limit.MaxTime.
func (c *Clock) Now() int64 {
	if f := c.frozen.Load(); f != running {
		return f
	}
	now, ahead := c.nowAndWallOffset()
	if !isWithinTolerance(ahead, c.wallOffset.Load()) {
		c.updateWallOffset()
	}
	return now
}

// timeAt is like Now, but uses the monotonic reading in t instead of reading the clock again.
func (c *Clock) timeAt(t time.Time) int64 {
	if f := c.frozen.Load(); f != running {
		return f
	}
	if c.replaced {
		return c.Now()
	}
	return min(max(c.offset.Load()+int64(t.Sub(c.start)), 0), limit.MaxTime)
}

// nowAndWallOffset reads the running clock, and how far it is ahead of the wall clock.
func (c *Clock) nowAndWallOffset() (now, ahead int64) {
	t := c.read()
	return c.advance(t.Sub(c.start), t.UnixNano())
}

// advance computes the time from a clock reading, and raises c.offset if the wall clock is ahead. elapsed is the
// monotonic time since c.start, and wall is in unix ns.
func (c *Clock) advance(elapsed time.Duration, wall int64) (now, ahead int64) {
	minOffset := wall - int64(elapsed) // the offset at which this clock equals the wall clock
	offset := c.offset.Load()
	for offset < minOffset && !c.offset.CompareAndSwap(offset, minOffset) {
		offset = c.offset.Load()
	}
	now = min(max(max(offset, minOffset)+int64(elapsed), 0), limit.MaxTime)
	return now, now - wall
}

// Ahead returns how far the running clock is ahead of the wall clock, after the wall clock was set back. It is 0
// while the clock is frozen.
func (c *Clock) Ahead() time.Duration {
	c.Now()
	return time.Duration(c.wallOffset.Load())
}

// Freeze stops the clock at ns, which must be between 0 and limit.MaxTime. Calling it again moves the frozen time,
// forwards or backwards.
func (c *Clock) Freeze(ns int64) {
	c.frozen.Store(ns)
	c.updateWallOffset()
}

// Run unfreezes the clock. It resumes no earlier than max(wall clock, latest), so time keeps advancing even if the
// clock was frozen in the future.
func (c *Clock) Run(latest int64) {
	t := c.read()
	c.advance(t.Sub(c.start), latest)
	c.frozen.Store(running)
	c.updateWallOffset()
}

// Reset sets the running clock to the wall clock's time, even if that moves it backwards.
func (c *Clock) Reset() {
	t := c.read()
	c.offset.Store(t.UnixNano() - int64(t.Sub(c.start)))
	c.updateWallOffset()
}
