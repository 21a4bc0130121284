package testnet

import (
	"sync/atomic"
	"time"
	"unsafe"
)

// Clock is a machine's clock in a bubble. Its wall clock can step while its monotonic clock runs on, as when NTP or an
// operator sets the time. The zero Clock is right. Now fits embedded.Config.Now.
type Clock struct{ offset atomic.Int64 }

// Step moves the wall clock.
func (c *Clock) Step(d time.Duration) { c.offset.Add(int64(d)) }

// Offset returns how far the wall clock is ahead.
func (c *Clock) Offset() time.Duration { return time.Duration(c.offset.Load()) }

// outside has a monotonic reading, which times taken in a bubble lack.
var outside = time.Now()

// Now returns the wall clock with a monotonic reading that does not step.
func (c *Clock) Now() time.Time {
	offset := c.Offset()
	t := outside.Add(time.Now().Add(offset).Sub(outside.Round(0)))
	// Add has moved both readings, and package time has no way to move one. TestAClockSteps guards this layout.
	(*struct {
		wall      uint64
		monotonic int64
	})(unsafe.Pointer(&t)).monotonic -= int64(offset)
	return t
}
