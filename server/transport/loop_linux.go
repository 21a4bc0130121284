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

// mayMove reports whether an event loop may take the connection now.
func (c *conn) mayMove() bool {
	if c.s.o.Loops == 0 || c.listens || c.w-c.r > bufSmall || len(c.out) > 0 || !c.sess.Authenticated() {
		return false
	}
	if c.s.o.FlushWaits && !c.maySubmit() {
		return false
	}
	sock, plain := c.nc.(*socket)
	if !plain {
		return false // TLS would need its own handling
	}
	_, ok := sock.Conn.(syscall.Conn)
	return ok && c.s.failure.Load() == nil && !c.s.turns.crowded() && c.s.loops.start()
}

// adopt moves a connection from its goroutine, which calls it, to a loop. If that fails, the connection stays as it is for
// a long while.
func (ls *loops) adopt(c *conn) bool {
	fd, err := descriptor(c.nc.(*socket).Conn.(syscall.Conn))
	if err != nil {
		c.rounds = stayMost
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
	c.at.Lock()
	_ = c.nc.Close()
	c.nc = nil
	c.at.Unlock()
	l := slices.MinFunc(ls.all, func(a, b *loop) int { return cmp.Compare(a.load.Load(), b.load.Load()) })
	l.load.Add(1)
	l.post(func() { l.take(c, fd) })
	return true
}

// take starts serving a connection.
func (l *loop) take(c *conn, fd int) {
	if missing := fd + 1 - len(l.conns); missing > 0 {
		l.conns = append(l.conns, make([]*conn, missing)...)
	}
	l.conns[fd], c.servedAt = c, l.served
	c.at.Lock()
	c.fd = fd
	dead := c.dead
	c.at.Unlock()
	if dead {
		l.end(c, nil)
	} else if l.s.draining.Load() || l.s.failure.Load() != nil {
		l.release(c, nil, nil, false)
	} else if err := l.watch(fd); err != nil {
		c.report(disconnect.Descriptors, "error", err)
		l.end(c, nil)
	}
}

// end closes a connection.
func (l *loop) end(c *conn, err error) {
	if err != nil {
		c.s.o.Log.Debug("serving a client failed", "id", c.info.ID, "error", err)
	}
	_ = unix.Close(l.remove(c))
	c.leave(nil)
}

// remove removes a connection from the loop and returns the file descriptor, which the caller closes.
func (l *loop) remove(c *conn) (fd int) {
	l.detachSlot(c)
	c.at.Lock()
	fd, c.fd = c.fd, 0
	c.at.Unlock()
	l.conns[fd] = nil
	l.load.Add(-1)
	return fd
}

// drain gives every connection a goroutine, which notices that the server stops.
func (ls *loops) drain() { ls.each((*loop).releaseAll) }

func (l *loop) releaseAll() {
	for _, c := range l.conns {
		if c != nil {
			l.release(c, nil, nil, false)
		}
	}
}

// ready reads and serves what a client has sent. A panic ends its connection.
func (l *loop) ready(c *conn) {
	defer l.closeOnPanic(c)
	in, n := l.receive(c, l.in)
	if n == 0 {
		return
	}
	// The loop has served at most this much while the input waited.
	ahead := l.served - max(c.servedAt, l.caughtUp)
	if n > lightBytes && ahead > crowdBytes && l.s.turns.size > 0 {
		l.release(c, in, nil, false)
		return
	}
	l.served += int64(n)
	c.servedAt = l.served
	l.serveInput(c, in)
}

// receive puts the stored part of a command into room, followed by n new bytes. If there are none, the connection may
// have ended.
func (l *loop) receive(c *conn, room []byte) (in []byte, n int) {
	kept := copy(room, c.buf)
	n, err := rawsock.Recv(c.fd, room[kept:])
	switch {
	case n > 0:
		c.heard = l.now
		c.bytesIn.Add(uint64(n))
	case err == nil:
		l.end(c, nil) // the client has closed its side
	case !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR):
		l.end(c, os.NewSyscallError("read", err))
	}
	return room[:kept+n], n
}

// closeOnPanic must be deferred. It ends the connection that was being served.
func (l *loop) closeOnPanic(c *conn) {
	v := recover()
	if v == nil {
		return
	}
	// Something may still use the buffers of the connection. The replies to the others, in l.out, are intact.
	l.in, l.args = make([]byte, len(l.in)), nil
	c.panicked("handling a connection panicked, it is closed", v)
	if c.fd != 0 {
		l.end(c, nil)
	}
}

// serveInput decides what has arrived, batch after batch. The replies are written after all ready connections
// have been served. So clients are woken together and send together, and the next wait finds more work.
func (l *loop) serveInput(c *conn, in []byte) {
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
				c.out, more, end = c.sess.Flush(c.out, n != nothing || len(in) > 0)
				if end != nil {
					var wouldBlock interface{ Late() int }
					if errors.As(end, &wouldBlock) {
						c.commands.Add(uint64(wouldBlock.Late() - count))
						l.release(c, c.inputFrom(batch, wouldBlock.Late()), l.takeBack(c, start), false)
						return
					}
					c.ended(end)
					l.release(c, nil, l.takeBack(c, start), true)
					return
				}
			}
			c.args = c.args[:0]
		}
		switch {
		case n == garbage:
			c.faulty(fault)
			l.release(c, nil, l.takeBack(c, start), true)
			return
		case n == slow, len(in) > bufSmall && n == nothing, !c.sess.Authenticated(), len(c.out)-start > loopKeeps:
			l.release(c, in, l.takeBack(c, start), false)
			return
		case n == nothing:
			l.keep(c, in)
			if out := l.takeBack(c, start); len(out) > 0 {
				l.out = l.out[:start+len(out)]
				l.owing = append(l.owing, owing{c, len(l.out)})
			}
			return
		}
	}
}

// inputFrom returns the input of a batch without its first n commands.
func (c *conn) inputFrom(batch []byte, n int) []byte {
	c.guard = resp.Guard{}
	for n > 0 {
		size, v, _ := c.guard.Next(batch, &c.s.o.Limits, true)
		if v == resp.Complete {
			if args, _ := c.parse(batch[:size], false); len(args) > 0 { // otherwise it is a line of blanks
				n--
			}
		}
		batch = batch[size:]
	}
	return batch
}

// owing is a connection whose replies in loop.out are not written yet. They end at end.
type owing struct {
	c   *conn
	end int
}

// flushReplies writes the replies to all connections that were served.
func (l *loop) flushReplies() {
	from := 0
	for _, o := range l.owing {
		if rest, err := l.write(o.c, l.out[from:o.end]); err != nil {
			l.end(o.c, os.NewSyscallError("write", err))
		} else if len(rest) > 0 {
			l.release(o.c, nil, rest, false)
		}
		from = o.end
	}
	clear(l.owing)
	l.owing = l.owing[:0]
	l.out = l.out[:0]
	if cap(l.out) > loopKeeps {
		l.out = make([]byte, 0, bufLarge)
	}
}

// write writes replies and returns those that do not fit into the socket.
func (l *loop) write(c *conn, out []byte) (rest []byte, err error) {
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

// takeBack takes the loop's buffers back from a connection and returns its replies, which are valid until the
// buffer is used again.
func (l *loop) takeBack(c *conn, start int) (out []byte) {
	out = c.out[start:]
	l.args, l.out = c.args, c.out[:start]
	c.args, c.out = nil, nil
	if cap(c.line) > bufSmall {
		c.line = nil
	}
	if cap(l.args) > wordsKept {
		l.args = nil
	}
	return out
}

// keep stores the beginning of an unfinished command, at most bufSmall bytes.
func (l *loop) keep(c *conn, rest []byte) {
	if len(rest) > 0 && c.buf == nil {
		c.buf = make([]byte, 0, bufSmall)
	}
	c.buf = append(c.buf[:0], rest...)
}

// release gives a connection a goroutine. It writes the replies in out and continues with the input in rest,
// or ends the connection if last is set. If rest is nil, the input is what keep has stored.
func (l *loop) release(c *conn, rest, out []byte, last bool) {
	if rest == nil && !last {
		rest = c.buf
	}
	size := bufSmall
	for size < len(rest) { // a full buffer tells the goroutine that more may follow
		size *= 2
	}
	buf := make([]byte, size)
	c.r, c.w = 0, copy(buf, rest)
	c.buf, c.out, c.last = buf, append([]byte(nil), out...), last

	fd := l.remove(c)
	// Otherwise the loop would watch it for as long as the socket exists.
	_ = unix.EpollCtl(l.epoll, unix.EPOLL_CTL_DEL, fd, nil)
	nc := connOf(fd, c.info)
	c.at.Lock()
	c.nc = l.s.newSocket(nc)
	dead := c.dead
	c.at.Unlock()
	if dead {
		c.leave(nil)
		return
	}
	c.stay = min(max(2*c.stay, c.s.back), stayMost)
	c.rounds = c.stay
	go c.serve()
}

// look closes connections that have been silent for too long, and frees the buffers of silent ones, beginning
// with file descriptor from.
func (l *loop) look(now time.Time, from int) {
	l.now = now
	idle := time.Duration(l.s.idleTimeout.Load())
	until := min(from+lookAt, len(l.conns))
	for _, c := range l.conns[min(from, until):until] {
		if c == nil || c.slot != nil {
			continue
		}
		silent := now.Sub(c.heard) - lookEvery // it may have sent something that much later
		if silent >= quietAfter && len(c.buf) == 0 {
			c.buf = nil
		}
		if idle > 0 && silent >= idle {
			c.idle()
			l.end(c, nil)
		}
	}
	if until < len(l.conns) {
		l.post(func() { l.look(now, until) })
	}
}
