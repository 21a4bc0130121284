package transport

import (
	"time"

	"github.com/stint-dev/stint/server/internal/network/pipe"
	"github.com/stint-dev/stint/server/resp"
)

// Timeouts for idle and stalled connections.
const (
	shrinkAfter = 10 * time.Second // idle time after which a connection frees its buffers

	// stallTimeout applies to a connection that has sent more than 4 KiB of an incomplete command, and so holds
	// memory that other clients may need. Within that time, the client must complete the command or send
	// minProgress more bytes. A smaller fragment costs no more than an idle connection, so only the idle timeout
	// applies to it.
	stallTimeout = 30 * time.Second
	minProgress  = 64 << 10
)

// idleState tracks how long a client has been idle. The connection's goroutine reads with a deadline, calls
// checkIdleTimeouts when the deadline expires, and reads again. Input does not extend the deadline, so a busy
// connection sets one only every ten seconds.
type idleState struct {
	lastInput   time.Time // when the client last sent something
	deadlineSet bool      // the read deadline is set
	subscribed  bool      // the client waits for pushed messages, so the idle timeout does not apply
	shrunk      bool      // the buffers were freed

	lastProgress  time.Time // when an incomplete command last made enough progress; see stallTimeout
	progressBytes int       // bytes of the incomplete command that had arrived at lastProgress
}

// recordActivity updates the idle and stall timers after a read. before is the number of buffered bytes before the
// commands were run.
func (c *conn) recordActivity(before int) {
	c.lastInput = time.Now()
	if c.shrunk {
		c.shrunk, c.deadlineSet = false, false
	}
	if c.w <= bufSmall || c.w < before || c.w-c.progressBytes >= minProgress {
		c.lastProgress, c.progressBytes = c.lastInput, c.w
	}
}

// checkIdleTimeouts reports whether the connection must be closed because it is idle or stalled. Otherwise it frees
// the buffers of an idle connection and sets the next read deadline.
func (c *conn) checkIdleTimeouts() (tooLong bool) {
	// Holding c.mu keeps a concurrent SetIdleTimeout from being missed. That method stores the new timeout and then
	// calls interruptRead, which also locks c.mu. So either the new timeout is visible here, or interruptRead
	// overrides the deadline set below.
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
	// In-process pipes have no idle timeout: the client would not notice the close, so its next command would fail.
	mayIdle := c.subscribed || c.info.Local.Network() == pipe.Network
	if idle := time.Duration(c.s.idleTimeout.Load()); idle > 0 && !mayIdle && due(c.lastInput, idle) {
		c.reportIdleTimeout()
		return true
	}
	if c.w > bufSmall && due(c.lastProgress, stallTimeout) {
		c.s.idleClosed.Add(1)
		c.reportDisconnect(resp.CauseStalled, "received_bytes", c.w, "timeout", stallTimeout)
		return true
	}
	if !c.shrunk && now.Sub(c.lastInput) >= shrinkAfter {
		c.shrinkBuffers()
		c.shrunk = true
		c.roundsLeft = 0 // move to an event loop, where an idle connection is cheaper
	}
	if !c.shrunk {
		due(c.lastInput, shrinkAfter)
	}
	_ = c.nc.SetReadDeadline(next)
	c.deadlineSet = true
	return false
}

// reportIdleTimeout counts and logs a connection that is closed for being idle.
func (c *conn) reportIdleTimeout() {
	c.s.idleClosed.Add(1)
	c.reportDisconnect(resp.CauseIdle)
	c.s.o.Log.Debug("closing a client connection after the idle timeout", "id", c.info.ID)
}

// interruptRead wakes the connection's goroutine from a blocked read. A connection that has no session yet is woken
// only during shutdown, because the interruption would abort its TLS handshake.
func (c *conn) interruptRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nc != nil && (c.sess != nil || c.s.draining.Load()) {
		_ = c.nc.SetReadDeadline(longAgo)
	}
}

var longAgo = time.Unix(1, 0)
