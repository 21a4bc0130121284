package transport

import (
	"time"

	"github.com/stint-dev/stint/server/internal/disconnect"
	"github.com/stint-dev/stint/server/internal/pipe"
)

// Limits of silence.
const (
	shrinkAfter = 10 * time.Second // after this time, a connection frees its buffers

	// A connection that has sent a part of a command, of more than 4 KiB, must send the rest or 64 KiB more
	// within this time, because it occupies memory that others may need. A smaller part costs no more than a
	// silent connection, and may wait as long.
	stallTimeout = 30 * time.Second
	minProgress  = 64 << 10
)

// idleState measures how long a client has sent nothing. The goroutine of the connection waits for input until
// a deadline, then calls silent, and waits again. Input does not move the deadline, so a busy connection sets
// one only every ten seconds.
type idleState struct {
	lastInput   time.Time // when the client last sent something
	deadlineSet bool      // the deadline is set
	subscribed  bool      // it waits for messages, so it may be silent
	shrunk      bool      // the buffers were freed

	lastProgress  time.Time // when it last sent enough of an unfinished command
	progressBytes int       // how many bytes of that had arrived by then
}

// recordActivity records that the client has sent something. before is how much of the buffer was in use before its
// commands were decided.
func (c *conn) recordActivity(before int) {
	c.lastInput = time.Now()
	if c.shrunk {
		c.shrunk, c.deadlineSet = false, false
	}
	if c.w <= bufSmall || c.w < before || c.w-c.progressBytes >= minProgress {
		c.lastProgress, c.progressBytes = c.lastInput, c.w
	}
}

// checkIdleTimeouts sets the next deadline. It frees the buffers of a silent connection, and reports whether it has been
// silent for too long.
func (c *conn) checkIdleTimeouts() (tooLong bool) {
	// SetIdleTimeout changes the limit and then wakes the connection. Both take the lock, so this either sees
	// the new limit or is woken after it.
	c.mu.Lock()
	defer c.mu.Unlock()
	now, next := time.Now(), time.Time{}
	due := func(since time.Time, limit time.Duration) bool {
		end := since.Add(limit)
		if next.IsZero() || end.Before(next) {
			next = end
		}
		return !now.Before(end)
	}
	// A client cannot see that an idle pipe was closed, so its next command would fail.
	mayIdle := c.subscribed || c.info.Local.Network() == pipe.Network
	if idle := time.Duration(c.s.idleTimeout.Load()); idle > 0 && !mayIdle && due(c.lastInput, idle) {
		c.reportIdleTimeout()
		return true
	}
	if c.w > bufSmall && due(c.lastProgress, stallTimeout) {
		c.s.idleClosed.Add(1)
		c.reportDisconnect(disconnect.Stalled, "received_bytes", c.w, "timeout", stallTimeout)
		return true
	}
	if !c.shrunk && now.Sub(c.lastInput) >= shrinkAfter {
		c.shrinkBuffers()
		c.shrunk = true
		c.roundsLeft = 0 // a silent connection costs an event loop less
	}
	if !c.shrunk {
		due(c.lastInput, shrinkAfter)
	}
	_ = c.nc.SetReadDeadline(next)
	c.deadlineSet = true
	return false
}

// reportIdleTimeout counts a connection that is closed because it is silent.
func (c *conn) reportIdleTimeout() {
	c.s.idleClosed.Add(1)
	c.reportDisconnect(disconnect.Idle)
	c.s.o.Log.Debug("a client has sent nothing for too long, the connection is closed", "id", c.info.ID)
}

// interruptRead interrupts a goroutine that waits for input. Before there is a session, it would make a TLS handshake
// fail, so only a stop does that.
func (c *conn) interruptRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nc != nil && (c.sess != nil || c.s.draining.Load()) {
		_ = c.nc.SetReadDeadline(longAgo)
	}
}

var longAgo = time.Unix(1, 0)
