package transport

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/server/internal/disconnect"
	"github.com/stint-dev/stint/server/internal/rawsock"
	"github.com/stint-dev/stint/server/resp"
)

// A goroutine for each connection costs the scheduler twice for each pipeline: to put it to sleep and to wake
// it. Without pipelining, that is more than the command itself. An event loop waits for many connections at
// once (epoll) and serves one after another, on one goroutine, with one set of buffers.
//
// It must never wait for anything else. So it serves only commands that are decided at once and whose replies
// fit into the socket. A connection gets a goroutine if it needs more: for a command that may take long or
// arrives in large pieces, for a client that does not read, and for the last reply. Scripts are tried here;
// one that takes long is undone, and the goroutine runs it again. After a while without trouble the
// connection returns. So both have the same limits and time-outs, and the loops only make the usual case
// fast. A loop that falls behind also hands deep pipelines to goroutines, which take turns.
//
// A loop gives up the processor only where it blocks in epoll_wait. Yielding before that would wake another
// thread each time, which finds nothing to do. That costs futex calls and twice the epoll waits, and is why this is not gnet.
// gnet also stops when file descriptors run out, and its buffers have no bound.

// canMoveToEventLoop reports whether an event loop may take the connection now.
func (c *conn) canMoveToEventLoop() bool {
	if c.s.o.Loops == 0 || c.subscribed || c.w-c.r > bufSmall || len(c.out) > 0 || !c.sess.Authenticated() {
		return false
	}
	if c.s.o.FlushWaits && !c.canSubmitAsync() {
		return false
	}
	sock, plain := c.nc.(*socket)
	if !plain {
		return false // TLS would need its own handling
	}
	_, ok := sock.Conn.(syscall.Conn)
	return ok && c.s.failure.Load() == nil && !c.s.permits.isOverloaded() && c.s.loops.start()
}

// adoptConn moves a connection from its goroutine, which calls it, to a loop. If that fails, the connection stays as it is for
// a long while.
func (ls *eventLoops) adoptConn(c *conn) bool {
	fd, err := dupSocketFD(c.nc.(*socket).Conn.(syscall.Conn))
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
	_ = c.nc.Close()
	c.nc = nil
	c.mu.Unlock()
	l := slices.MinFunc(ls.all, func(a, b *eventLoop) int { return cmp.Compare(a.load.Load(), b.load.Load()) })
	l.load.Add(1)
	l.post(func() { l.addConn(c, fd) })
	return true
}

// addConn starts serving a connection.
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
		c.reportDisconnect(disconnect.Descriptors, "error", err)
		l.closeConn(c, nil)
	}
}

// closeConn closes a connection.
func (l *eventLoop) closeConn(c *conn, err error) {
	if err != nil {
		c.s.o.Log.Debug("serving a client failed", "id", c.info.ID, "error", err)
	}
	_ = unix.Close(l.removeConn(c))
	c.teardown(nil)
}

// removeConn removes a connection from the loop and returns the file descriptor, which the caller closes.
func (l *eventLoop) removeConn(c *conn) (fd int) {
	l.detachPendingBatch(c)
	c.mu.Lock()
	fd, c.fd = c.fd, 0
	c.mu.Unlock()
	l.conns[fd] = nil
	l.load.Add(-1)
	return fd
}

// drain gives every connection a goroutine, which notices that the server stops.
func (ls *eventLoops) drain() { ls.postToAll((*eventLoop).handOffAllConns) }

func (l *eventLoop) handOffAllConns() {
	for _, c := range l.conns {
		if c != nil {
			l.handOffToGoroutine(c, nil, nil, false)
		}
	}
}

// handleReadable reads and serves what a client has sent. A panic ends its connection.
func (l *eventLoop) handleReadable(c *conn) {
	defer l.closeOnPanic(c)
	in, n := l.readInput(c, l.in)
	if n == 0 {
		return
	}
	// The loop has served at most this much while the input waited.
	servedWhileWaiting := l.served - max(c.servedAt, l.caughtUp)
	if n > lightBytes && servedWhileWaiting > overloadBytes && l.s.permits.size > 0 {
		l.handOffToGoroutine(c, in, nil, false)
		return
	}
	l.served += int64(n)
	c.servedAt = l.served
	l.serveInput(c, in)
}

// readInput puts the stored part of a command into room, followed by n new bytes. If there are none, the connection may
// have ended.
func (l *eventLoop) readInput(c *conn, buf []byte) (in []byte, n int) {
	kept := copy(buf, c.buf)
	n, err := rawsock.Recv(c.fd, buf[kept:])
	switch {
	case n > 0:
		c.lastInput = l.now
		c.bytesIn.Add(uint64(n))
	case err == nil:
		l.closeConn(c, nil) // the client has closed its side
	case !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR):
		l.closeConn(c, os.NewSyscallError("read", err))
	}
	return buf[:kept+n], n
}

// closeOnPanic must be deferred. It ends the connection that was being served.
func (l *eventLoop) closeOnPanic(c *conn) {
	v := recover()
	if v == nil {
		return
	}
	// Something may still use the buffers of the connection. The replies to the others, in l.out, are intact.
	l.in, l.args = make([]byte, len(l.in)), nil
	c.reportPanic("handling a connection panicked, it is closed", v)
	if c.fd != 0 {
		l.closeConn(c, nil)
	}
}

// serveInput decides what has arrived, batch after batch. The replies are written after all ready connections
// have been served. So clients are woken together and send together, and the next wait finds more work.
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
			for more := true; more; {
				// Commands that are served here have small replies, so a batch needs no write of its own.
				var end error
				c.out, more, end = c.sess.Flush(c.out, n != needInput || len(in) > 0)
				if end != nil {
					var wouldBlock interface{ Late() int }
					if errors.As(end, &wouldBlock) {
						c.commands.Add(uint64(wouldBlock.Late() - count))
						l.handOffToGoroutine(c, c.skipCommands(batch, wouldBlock.Late()), l.reclaimBuffers(c, start), false)
						return
					}
					c.reportSessionEnd(end)
					l.handOffToGoroutine(c, nil, l.reclaimBuffers(c, start), true)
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
			if args, _ := c.parseCommand(batch[:size], false); len(args) > 0 { // otherwise it is a line of blanks
				n--
			}
		}
		batch = batch[size:]
	}
	return batch
}

// pendingWrite is a connection whose replies in loop.out are not written yet. They end at end.
type pendingWrite struct {
	c   *conn
	end int
}

// flushReplies writes the replies to all connections that were served.
func (l *eventLoop) flushReplies() {
	from := 0
	for _, o := range l.pendingWrites {
		if rest, err := l.write(o.c, l.out[from:o.end]); err != nil {
			l.closeConn(o.c, os.NewSyscallError("write", err))
		} else if len(rest) > 0 {
			l.handOffToGoroutine(o.c, nil, rest, false)
		}
		from = o.end
	}
	clear(l.pendingWrites)
	l.pendingWrites = l.pendingWrites[:0]
	l.out = l.out[:0]
	if cap(l.out) > maxLoopReplyBytes {
		l.out = make([]byte, 0, bufLarge)
	}
}

// write writes replies and returns those that do not fit into the socket.
func (l *eventLoop) write(c *conn, out []byte) (rest []byte, err error) {
	for len(out) > 0 {
		n, err := rawsock.Send(c.fd, out)
		if n > 0 {
			c.bytesOut.Add(uint64(n))
			out = out[n:]
		}
		switch {
		case errors.Is(err, unix.EAGAIN):
			return out, nil
		case err != nil && !errors.Is(err, unix.EINTR):
			return out, err
		}
	}
	return nil, nil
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

// handOffToGoroutine gives a connection a goroutine. It writes the replies in out and continues with the input in rest,
// or ends the connection if last is set. If rest is nil, the input is what keep has stored.
func (l *eventLoop) handOffToGoroutine(c *conn, rest, out []byte, closeAfterFlush bool) {
	if rest == nil && !closeAfterFlush {
		rest = c.buf
	}
	size := bufSmall
	for size < len(rest) { // a full buffer tells the goroutine that more may follow
		size *= 2
	}
	buf := make([]byte, size)
	c.r, c.w = 0, copy(buf, rest)
	c.buf, c.out, c.closeAfterFlush = buf, append([]byte(nil), out...), closeAfterFlush

	fd := l.removeConn(c)
	// Otherwise the loop would watch it for as long as the socket exists.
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

// sweepIdleConns closes connections that have been silent for too long, and frees the buffers of silent ones, beginning
// with file descriptor from.
func (l *eventLoop) sweepIdleConns(now time.Time, from int) {
	l.now = now
	idle := time.Duration(l.s.idleTimeout.Load())
	until := min(from+idleSweepBatch, len(l.conns))
	for _, c := range l.conns[min(from, until):until] {
		if c == nil || c.pending != nil {
			continue
		}
		silent := now.Sub(c.lastInput) - idleSweepInterval // it may have sent something that much later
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
