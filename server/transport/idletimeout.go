package transport

import (
	"time"

	"github.com/stint-dev/stint/server/internal/disconnect"
	"github.com/stint-dev/stint/server/internal/pipe"
)

// Limits of silence.
const (
	quietAfter = 10 * time.Second // after this time, a connection frees its buffers

	// A connection that has sent a part of a command, of more than 4 KiB, must send the rest or 64 KiB more
	// within this time, because it occupies memory that others may need. A smaller part costs no more than a
	// silent connection, and may wait as long.
	stallTimeout  = 30 * time.Second
	leastProgress = 64 << 10
)

// silence measures how long a client has sent nothing. The goroutine of the connection waits for input until
// a deadline, then calls silent, and waits again. Input does not move the deadline, so a busy connection sets
// one only every ten seconds.
type silence struct {
	heard   time.Time // when the client last sent something
	armed   bool      // the deadline is set
	listens bool      // it waits for messages, so it may be silent
	small   bool      // the buffers were freed

	moved time.Time // when it last sent enough of an unfinished command
	mark  int       // how many bytes of that had arrived by then
}

// hear records that the client has sent something. before is how much of the buffer was in use before its
// commands were decided.
func (c *conn) hear(before int) {
	c.heard = time.Now()
	if c.small {
		c.small, c.armed = false, false
	}
	if c.w <= bufSmall || c.w < before || c.w-c.mark >= leastProgress {
		c.moved, c.mark = c.heard, c.w
	}
}

// silent sets the next deadline. It frees the buffers of a silent connection, and reports whether it has been
// silent for too long.
func (c *conn) silent() (tooLong bool) {
	// SetIdleTimeout changes the limit and then wakes the connection. Both take the lock, so this either sees
	// the new limit or is woken after it.
	c.at.Lock()
	defer c.at.Unlock()
	now, next := time.Now(), time.Time{}
	due := func(since time.Time, limit time.Duration) bool {
		end := since.Add(limit)
		if next.IsZero() || end.Before(next) {
			next = end
		}
		return !now.Before(end)
	}
	// A client cannot see that an idle pipe was closed, so its next command would fail.
	mayIdle := c.listens || c.info.Local.Network() == pipe.Network
	if idle := time.Duration(c.s.idleTimeout.Load()); idle > 0 && !mayIdle && due(c.heard, idle) {
		c.idle()
		return true
	}
	if c.w > bufSmall && due(c.moved, stallTimeout) {
		c.s.idleClosed.Add(1)
		c.report(disconnect.Stalled, "received_bytes", c.w, "timeout", stallTimeout)
		return true
	}
	if !c.small && now.Sub(c.heard) >= quietAfter {
		c.shrink()
		c.small = true
		c.rounds = 0 // a silent connection costs an event loop less
	}
	if !c.small {
		due(c.heard, quietAfter)
	}
	_ = c.nc.SetReadDeadline(next)
	c.armed = true
	return false
}

// idle counts a connection that is closed because it is silent.
func (c *conn) idle() {
	c.s.idleClosed.Add(1)
	c.report(disconnect.Idle)
	c.s.o.Log.Debug("a client has sent nothing for too long, the connection is closed", "id", c.info.ID)
}

// wake interrupts a goroutine that waits for input. Before there is a session, it would make a TLS handshake
// fail, so only a stop does that.
func (c *conn) wake() {
	c.at.Lock()
	defer c.at.Unlock()
	if c.nc != nil && (c.sess != nil || c.s.draining.Load()) {
		_ = c.nc.SetReadDeadline(longAgo)
	}
}

var longAgo = time.Unix(1, 0)
