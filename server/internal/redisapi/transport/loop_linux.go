package transport

import (
	"cmp"
	"crypto/tls"
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/server/internal/network/rawsock"
	"github.com/stint-dev/stint/server/resp"
)

// With a goroutine per connection, the scheduler parks and wakes the goroutine once per pipeline. Without
// pipelining, that costs more than the command itself. An event loop instead waits for many connections with epoll
// and serves them in sequence, on one goroutine with one set of buffers.
//
// A loop must never block on anything else, so it serves only commands that complete at once and whose replies fit
// in the socket buffer. It hands a connection to a goroutine for a command that is slow or large, for an audited
// change that waits for the disk, for input that follows a billed reply while that waits (sync_linux.go), for a
// client that does not read, and for the last reply before a close. Scripts are tried on the loop; a slow script is
// rolled back and run again on the goroutine. The connection returns to a loop after a backoff. Loops are thus only
// a fast path, with the same limits and timeouts as goroutines. An overloaded loop also hands deep pipelines to
// goroutines, which apply fair queueing and backpressure (fairness.go).
//
// A loop does not yield the processor before it waits for events. Each yield would wake another thread that finds
// no work, which costs futex calls and doubles the epoll waits. The gnet library yields that way, so this package
// does not use it. gnet also stops when file descriptors run out, and its buffers are unbounded.

// canMoveToEventLoop reports whether an event loop may take the connection now.
func (c *conn) canMoveToEventLoop() bool {
	if c.s.o.Loops == 0 || c.subscribed || c.w-c.r >= bufSmall || len(c.out) > 0 || !c.sess.Authenticated() {
		return false
	}
	if c.s.o.FlushWaits && !c.canSubmitAsync() {
		return false
	}
	sock, ok := socketOf(c.nc)
	if !ok {
		return false // a tls.Conn from the application's own listener, whose socket cannot be replaced
	}
	_, ok = sock.Conn.(syscall.Conn)
	return ok && c.s.failure.Load() == nil && !c.s.permits.isOverloaded() && c.s.loops.start()
}

// adoptConn moves c to the least loaded event loop. It must be called on c's goroutine. If it fails, c stays on the
// goroutine for maxBackoffRounds.
func (ls *eventLoops) adoptConn(c *conn) bool {
	sock, _ := socketOf(c.nc)
	fd, err := dupSocketFD(sock.Conn.(syscall.Conn))
	if err != nil {
		c.roundsLeft = maxBackoffRounds
		return false
	}
	c.args, c.out = nil, nil
	c.w -= c.r
	if c.w == 0 {
		c.buf = nil
	} else {
		c.buf = append(make([]byte, 0, bufSmall), c.buf[c.r:c.r+c.w]...)
	}
	c.r = 0
	c.mu.Lock()
	_ = sock.Close()
	if secured, ok := c.nc.(*tls.Conn); ok {
		c.enterLoopTLS(secured, fd)
	}
	c.nc = nil
	c.mu.Unlock()
	l := slices.MinFunc(ls.all, func(a, b *eventLoop) int { return cmp.Compare(a.load.Load(), b.load.Load()) })
	l.load.Add(1)
	l.post(func() { l.addConn(c, fd) })
	return true
}

// addConn starts serving c on this loop.
func (l *eventLoop) addConn(c *conn, fd int) {
	if missing := fd + 1 - len(l.conns); missing > 0 {
		l.conns = append(l.conns, make([]*conn, missing)...)
	}
	l.conns[fd], c.servedAt = c, l.served
	c.mu.Lock()
	c.fd = fd
	dead := c.killed
	c.mu.Unlock()
	if dead {
		l.closeConn(c, nil)
	} else if l.s.draining.Load() || l.s.failure.Load() != nil {
		l.handOffToGoroutine(c, nil, nil, false)
	} else if err := l.watchReadable(fd); err != nil {
		c.reportDisconnect(resp.CauseDescriptors, "error", err)
		l.closeConn(c, nil)
	}
}

// closeConn removes c from the loop and closes it. err, if not nil, is logged.
func (l *eventLoop) closeConn(c *conn, err error) {
	if err != nil {
		c.s.o.Log.Debug("serving a client failed", "id", c.info.ID, "error", err)
	}
	c.sendCloseNotifyOnLoop()
	_ = unix.Close(l.removeConn(c))
	c.teardown(nil)
}

// removeConn removes a connection from the loop and returns the file descriptor, which the caller closes.
func (l *eventLoop) removeConn(c *conn) (fd int) {
	l.detachPendingBatch(c)
	c.leaveSyncGroup()
	c.mu.Lock()
	fd, c.fd = c.fd, 0
	c.mu.Unlock()
	l.conns[fd] = nil
	l.load.Add(-1)
	return fd
}

// drain hands every connection to a goroutine, which then handles the shutdown.
func (ls *eventLoops) drain() { ls.postToAll((*eventLoop).handOffAllConns) }

func (l *eventLoop) handOffAllConns() {
	for _, c := range l.conns {
		if c != nil {
			l.handOffToGoroutine(c, nil, nil, false)
		}
	}
}

// handleReadable reads and serves a client's input. A panic closes only that connection.
func (l *eventLoop) handleReadable(c *conn) {
	defer l.closeOnPanic(c)
	if c.awaitsSync.group != nil { // level-triggered epoll would keep reporting the event
		l.handOffToGoroutine(c, nil, nil, false)
		return
	}
	in, n := l.readInput(c, l.in)
	if n == 0 {
		return
	}
	// An upper bound on the bytes that the loop served while this input was waiting.
	servedWhileWaiting := l.served - max(c.servedAt, l.caughtUp)
	if n > lightBytes && servedWhileWaiting > overloadBytes && l.s.permits.size > 0 {
		l.handOffToGoroutine(c, in, nil, false)
		return
	}
	l.served += int64(n)
	c.servedAt = l.served
	l.serveInput(c, in)
}

// readInput fills buf with c's saved incomplete command, followed by new input from the socket. n is the number of
// new bytes. If n is 0, readInput may have closed the connection or handed it off.
func (l *eventLoop) readInput(c *conn, buf []byte) (in []byte, n int) {
	kept := copy(buf, c.buf)
	var err error
	handOff := false
	if c.loopTLS == nil {
		n, err = rawsock.Recv(c.fd, buf[kept:])
	} else {
		n, handOff, err = c.readPlaintext(buf[kept:])
	}
	c.bytesIn.Add(uint64(n))
	switch {
	case handOff:
		l.handOffToGoroutine(c, buf[:kept+n], nil, false)
		return nil, 0
	case n > 0:
		c.lastInput = l.now
	case err == nil:
		l.closeConn(c, nil) // the client has closed its side
	case !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR):
		l.closeConn(c, os.NewSyscallError("read", err))
	}
	return buf[:kept+n], n
}

// closeOnPanic recovers from a panic and closes c. It must be deferred.
func (l *eventLoop) closeOnPanic(c *conn) {
	v := recover()
	if v == nil {
		return
	}
	// Replace the input buffers, which may still be referenced. The replies to other connections, in l.out, are
	// intact.
	l.in, l.args = make([]byte, len(l.in)), nil
	c.reportPanic("handling a connection panicked, it is closed", v)
	if c.fd != 0 {
		l.closeConn(c, nil)
	}
}

// serveInput runs the commands in the input, batch by batch, and buffers the replies. The loop writes them once it
// has served all ready connections or reached flushThreshold. Clients then wake up and send together, so the next
// epoll_wait finds more work.
func (l *eventLoop) serveInput(c *conn, in []byte) {
	start := len(l.out) // replies to earlier connections end here
	c.args, c.out = l.args[:0], l.out
	for {
		batch := in
		c.line = c.line[:0]
		used, count, n, fault := c.collectCommands(in, batchBytes, false)
		in = in[used:]
		if count > 0 {
			c.commands.Add(uint64(count))
			cut := n != needInput || len(in) > 0 || c.records.mayHaveMore()
			for more := true; more; {
				// Commands that run on a loop have small replies, so keep buffering even if Flush asks for a write.
				var end error
				c.out, more, end = c.sess.Flush(c.out, cut)
				if end == nil {
					continue
				}
				wouldBlock, ok := end.(interface{ Late() int })
				if !ok {
					c.reportSessionEnd(end)
					l.handOffToGoroutine(c, nil, l.reclaimBuffers(c, start), true)
					return
				}
				ran := wouldBlock.Late()
				c.commands.Add(uint64(ran - count))
				_, held := end.(interface{ Held() })
				if held {
					c.collected = collectedBatch{count: ran}
				}
				if !held || cut || ran < count || !l.holdUntilSync(c) {
					l.handOffToGoroutine(c, c.skipCommands(batch, ran), l.reclaimBuffers(c, start), false)
					return
				}
			}
			c.args = c.args[:0]
		}
		switch {
		case n == invalidInput:
			c.handleProtocolError(fault)
			l.handOffToGoroutine(c, nil, l.reclaimBuffers(c, start), true)
			return
		case n == blockingCommand, len(in) > bufSmall && n == needInput, !c.sess.Authenticated(), len(c.out)-start > maxLoopReplyBytes:
			l.handOffToGoroutine(c, in, l.reclaimBuffers(c, start), false)
			return
		case n == needInput:
			l.saveUnparsedInput(c, in)
			if out := l.reclaimBuffers(c, start); len(out) > 0 {
				l.out = l.out[:start+len(out)]
				l.pendingWrites = append(l.pendingWrites, pendingWrite{c, len(l.out)})
			}
			return
		}
	}
}

// skipCommands returns the input of a batch without its first n commands.
func (c *conn) skipCommands(batch []byte, n int) []byte {
	c.guard = resp.Guard{}
	for n > 0 {
		size, v, _ := c.guard.Next(batch, &c.s.o.Limits, true)
		if v == resp.Complete {
			if args, _ := c.parseCommand(batch[:size], false); len(args) > 0 { // blank lines do not count as commands
				n--
			}
		}
		batch = batch[size:]
	}
	return batch
}

// pendingWrite locates one connection's unwritten replies in eventLoop.out. They start where the previous entry's
// replies stop, and stop at the offset end.
type pendingWrite struct {
	c   *conn
	end int
}

// flushReplies writes the replies to all connections that were served.
func (l *eventLoop) flushReplies() {
	from := 0
	for _, o := range l.pendingWrites {
		l.writeReplies(o.c, l.out[from:o.end])
		from = o.end
	}
	clear(l.pendingWrites)
	l.pendingWrites = l.pendingWrites[:0]
	l.out = l.out[:0]
	if cap(l.out) > maxLoopReplyBytes {
		l.out = make([]byte, 0, bufLarge)
	}
}

// writeReplies writes out without blocking. If the socket buffer fills, a goroutine writes the rest.
func (l *eventLoop) writeReplies(c *conn, out []byte) {
	var taken int
	var full bool
	var err error
	if c.loopTLS == nil {
		taken, err = sendNonblocking(c.fd, out)
		full = taken < len(out)
	} else {
		taken, full, err = c.loopTLS.writePlaintext(out)
	}
	c.bytesOut.Add(uint64(taken))
	if err != nil {
		l.closeConn(c, os.NewSyscallError("write", err))
	} else if full {
		l.handOffToGoroutine(c, nil, out[taken:], false)
	}
}

// reclaimBuffers takes the loop's buffers back from a connection and returns its replies, which are valid until the
// buffer is used again.
func (l *eventLoop) reclaimBuffers(c *conn, start int) (out []byte) {
	out = c.out[start:]
	l.args, l.out = c.args, c.out[:start]
	c.args, c.out = nil, nil
	if cap(c.line) > bufSmall {
		c.line = nil
	}
	if cap(l.args) > maxRetainedArgs {
		l.args = nil
	}
	return out
}

// saveUnparsedInput stores the beginning of an unfinished command, at most bufSmall bytes.
func (l *eventLoop) saveUnparsedInput(c *conn, rest []byte) {
	if len(rest) > 0 && c.buf == nil {
		c.buf = make([]byte, 0, bufSmall)
	}
	c.buf = append(c.buf[:0], rest...)
}

// handOffToGoroutine moves c from the loop to its own goroutine. The goroutine writes the replies in out, and then
// closes the connection if closeAfterFlush is set, or else continues with the input in rest. A nil rest means the
// input stored by saveUnparsedInput.
func (l *eventLoop) handOffToGoroutine(c *conn, rest, out []byte, closeAfterFlush bool) {
	if rest == nil && !closeAfterFlush {
		rest = c.buf
	}
	size := bufSmall
	for size < len(rest) { // rest may fill the buffer exactly, which tells the goroutine that more input may follow
		size *= 2
	}
	buf := make([]byte, size)
	c.r, c.w = 0, copy(buf, rest)
	c.buf, c.out, c.closeAfterFlush = buf, append([]byte(nil), out...), closeAfterFlush

	fd := l.removeConn(c)
	// Deregister explicitly: closing fd does not remove it from epoll while a duplicate keeps the socket open.
	_ = unix.EpollCtl(l.epoll, unix.EPOLL_CTL_DEL, fd, nil)
	nc := newConnFromFD(fd, c.info)
	c.mu.Lock()
	c.nc = l.s.newSocket(nc)
	dead := c.killed
	c.mu.Unlock()
	if dead {
		c.teardown(nil)
		return
	}
	c.backoffRounds = min(max(2*c.backoffRounds, c.s.minBackoff), maxBackoffRounds)
	c.roundsLeft = c.backoffRounds
	go c.serve()
}

// sweepIdleConns closes connections that have exceeded the idle timeout, and frees the buffers of idle ones. It
// checks idleSweepBatch file descriptors starting at from, and posts itself to continue with the rest.
func (l *eventLoop) sweepIdleConns(now time.Time, from int) {
	l.now = now
	idle := time.Duration(l.s.idleTimeout.Load())
	until := min(from+idleSweepBatch, len(l.conns))
	for _, c := range l.conns[min(from, until):until] {
		if c == nil || c.pending != nil || c.awaitsSync.group != nil {
			continue
		}
		silent := now.Sub(c.lastInput) - idleSweepInterval // lastInput comes from the coarse clock l.now, so it may be one interval too early
		if silent >= shrinkAfter && len(c.buf) == 0 {
			c.buf = nil
		}
		if idle > 0 && silent >= idle {
			c.reportIdleTimeout()
			l.closeConn(c, nil)
		}
	}
	if until < len(l.conns) {
		l.post(func() { l.sweepIdleConns(now, until) })
	}
}
