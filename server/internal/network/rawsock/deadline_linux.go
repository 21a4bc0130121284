package rawsock

import (
	"sync"
	"time"
)

// lazyDeadline is a read or write deadline that is passed to the poller only when I/O starts or is in progress.
// net/http sets eight deadlines per request, most of them never used, and applying each would reset a timer.
type lazyDeadline struct {
	apply func(time.Time) error

	mu              sync.Mutex
	wanted, applied time.Time
	inUse           bool
}

func (d *lazyDeadline) set(t time.Time) {
	d.mu.Lock()
	d.wanted = t
	d.applyIfInUse()
	d.mu.Unlock()
}

// setInUse records the start or end of a read or write.
func (d *lazyDeadline) setInUse(inUse bool) {
	d.mu.Lock()
	d.inUse = inUse
	d.applyIfInUse()
	d.mu.Unlock()
}

func (d *lazyDeadline) applyIfInUse() {
	if d.inUse && !d.wanted.Equal(d.applied) {
		d.applied = d.wanted
		_ = d.apply(d.wanted) // if the connection is closed, the read or write reports the error
	}
}

func (c *conn) SetDeadline(t time.Time) error {
	c.in.deadline.set(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.deadline.set(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.deadline.set(t)
	return nil
}
