package local

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// Clock is the time of a single node's decisions, unix ns. It follows the wall clock, but never runs
// backwards. If the wall clock is behind (it was set back, or the state was written under a later one), time
// continues from where it was, at the speed of the monotonic clock, so limits go on refilling. Any number of
// goroutines may use one.
type Clock struct {
	read  func() time.Time // wall and monotonic reading
	start time.Time        // when the monotonic reading was 0

	replaced bool // read is not time.Now, so readings that callers have taken from that do not count

	// The time is offset + monotonic time since start. The offset only grows: each reading of the wall clock
	// that is ahead raises it.
	offset atomic.Int64

	// frozen is where the test clock stands, or running.
	frozen atomic.Int64

	mu         sync.Mutex       // held to change the next two
	wallOffset atomic.Int64     // of the wall clock, ns, within wallOffsetTolerance
	keyspace   *engine.Keyspace // is told of each change; nil: none
}

// wallOffsetTolerance is the error of Ahead that is left alone, ns, so that it is steady and normally 0.
const wallOffsetTolerance = int64(100 * time.Millisecond)

// running is the value of Clock.frozen while the clock runs.
const running = -1

// NewClock makes a running clock that does not begin before latest, unix ns.
func NewClock(latest int64) *Clock { return NewClockFrom(nil, latest) }

// NewClockFrom is NewClock with a replacement for time.Now, or nil.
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

// Inform keeps ks told of how far the clock is ahead of the wall clock.
func (c *Clock) Inform(ks *engine.Keyspace) {
	c.mu.Lock()
	c.keyspace = ks
	c.mu.Unlock()
	c.updateWallOffset()
}

// updateWallOffset updates ahead. It takes the lower of two readings, because a pause between reading the wall clock and the
// monotonic one looks like a step back.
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

// Now is the time, unix ns within 0 … limit.MaxTime.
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

// timeAt is Now for a reading of the monotonic clock.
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

// advance takes a reading: the monotonic time since the start and the wall
// clock's unix ns.
func (c *Clock) advance(elapsed time.Duration, wall int64) (now, ahead int64) {
	minOffset := wall - int64(elapsed) // with this offset, the time is that of the wall clock
	offset := c.offset.Load()
	for offset < minOffset && !c.offset.CompareAndSwap(offset, minOffset) {
		offset = c.offset.Load()
	}
	now = min(max(max(offset, minOffset)+int64(elapsed), 0), limit.MaxTime)
	return now, now - wall
}

// Ahead returns how far the running clock is ahead of the wall clock, because that was set back. It is 0
// while the clock is frozen.
func (c *Clock) Ahead() time.Duration {
	c.Now()
	return time.Duration(c.wallOffset.Load())
}

// Freeze stops the clock at ns, which must be within 0 … limit.MaxTime. It may
// be called again to move it, backwards too.
func (c *Clock) Freeze(ns int64) {
	c.frozen.Store(ns)
	c.updateWallOffset()
}

// Run starts a frozen clock again, at the time of the wall clock, or at latest if that is later. So time goes
// on even if it was frozen in the future.
func (c *Clock) Run(latest int64) {
	t := c.read()
	c.advance(t.Sub(c.start), latest)
	c.frozen.Store(running)
	c.updateWallOffset()
}

// Reset sets the running clock to the wall clock, however far ahead it is.
func (c *Clock) Reset() {
	t := c.read()
	c.offset.Store(t.UnixNano() - int64(t.Sub(c.start)))
	c.updateWallOffset()
}
