package rawsock

import (
	"sync"
	"time"
)

// lazyDeadline is that of reads or of writes. It reaches the poller only when one of them begins or is under way, because
// net/http sets eight deadlines for each request, most of them never used, and each moves a timer.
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

// setInUse says that a read or write begins or has ended.
func (d *lazyDeadline) setInUse(inUse bool) {
	d.mu.Lock()
	d.inUse = inUse
	d.applyIfInUse()
	d.mu.Unlock()
}

func (d *lazyDeadline) applyIfInUse() {
	if d.inUse && !d.wanted.Equal(d.applied) {
		d.applied = d.wanted
		_ = d.apply(d.wanted) // if the connection is closed, the read or write says so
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
