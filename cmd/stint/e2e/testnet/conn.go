package testnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// window is how many unread bytes make a writer wait. It is about what Linux buffers at most.
const window = 8 << 20

// segmentSize is how many bytes arrive at once if the bandwidth is limited.
const segmentSize = 16 << 10

// conn is one end of a connection.
type conn struct {
	host          *Host
	local, remote *net.TCPAddr
	in, out       *stream
	closed        bool
	read, write   deadline
}

// stream is one direction of a connection.
type stream struct {
	net        *Network
	direction  direction
	fromDialer bool
	reverse    *stream
	changed    sync.Cond

	inFlight []segment
	timer    *time.Timer // for the first of inFlight
	received bytes.Buffer
	unread   int       // bytes in flight and received
	busyTill time.Time // when a limited bandwidth will have carried all that was written

	finished  bool // the writer has closed its side
	eof       bool // and that has arrived
	abandoned bool // the reader has closed
	broken    bool // and the writer has learned of it by writing
	torn      bool // bytes were dropped
	reset     bool
	silent    bool // nothing arrives any more, not even a reset
}

// segment is one write on its way. Without data it is the end of the stream.
type segment struct {
	data []byte
	due  time.Time
}

func (n *Network) newPair(dialer *Host, endpoint *net.TCPAddr, l *listener) (near, far *conn) {
	up := &stream{net: n, direction: direction{dialer.name, l.host.name}, fromDialer: true}
	down := &stream{net: n, direction: direction{l.host.name, dialer.name}, reverse: up}
	up.reverse, up.changed.L, down.changed.L = down, &n.mu, &n.mu
	n.lastSource = (n.lastSource + 1) % firstPort
	source := loopback(65535 - n.lastSource)
	if ip, ok := n.sources[dialer.name]; ok {
		source.IP = ip.AsSlice()
	}
	near = &conn{host: dialer, local: source, remote: endpoint, in: down, out: up}
	far = &conn{host: l.host, local: l.addr, remote: source, in: up, out: down}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	return near, far
}

func (s *stream) fault() Fault { return s.net.fault(s.direction, s.fromDialer) }

func (s *stream) send(data []byte) {
	if s.net.tap != nil {
		s.net.tap(s.direction.from, s.direction.to, data)
	}
	s.unread += len(data)
	f, idle := s.fault(), len(s.inFlight) == 0
	if f.Bandwidth == 0 || data == nil {
		s.inFlight = append(s.inFlight, segment{data, time.Now().Add(Latency + f.Delay)})
	} else {
		s.sendPaced(data, f)
	}
	if idle {
		s.deliver()
	}
}

func (s *stream) sendPaced(data []byte, f Fault) {
	if now := time.Now(); s.busyTill.Before(now) {
		s.busyTill = now
	}
	for part := range slices.Chunk(data, segmentSize) {
		s.busyTill = s.busyTill.Add(time.Duration(len(part)) * time.Second / time.Duration(f.Bandwidth))
		s.inFlight = append(s.inFlight, segment{part, s.busyTill.Add(Latency + f.Delay)})
	}
}

// deliver hands the reader what is due and may pass, in order, and sets the timer for the rest.
func (s *stream) deliver() {
	if s.silent {
		return
	}
	f, back := s.fault(), s.reverse.fault()
	if f.Refuse || back.Refuse || ((s.torn || s.reverse.torn) && !f.Drop && !back.Drop) {
		s.reset, s.reverse.reset, s.inFlight = true, true, nil
		s.changed.Broadcast()
		s.reverse.changed.Broadcast()
	}
	for len(s.inFlight) > 0 && !f.Hold {
		next := s.inFlight[0]
		if wait := time.Until(next.due); wait > 0 {
			if s.timer == nil {
				s.timer = time.AfterFunc(wait, s.net.locked(s.deliver))
			} else {
				s.timer.Reset(wait)
			}
			return
		}
		s.inFlight = s.inFlight[1:]
		switch {
		case f.Drop || s.torn:
			s.torn = true
		case next.data == nil:
			s.eof = true
		case s.abandoned:
			s.broken = true
		default:
			s.received.Write(next.data)
		}
		s.changed.Broadcast()
	}
}

func (n *Network) locked(f func()) func() {
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		f()
	}
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && time.Until(d.at) <= 0 }

// wait waits for a change of s, or for the deadline.
func (d *deadline) wait(s *stream) {
	if !d.at.IsZero() {
		if d.timer == nil {
			d.timer = time.AfterFunc(time.Until(d.at), s.net.locked(s.changed.Broadcast))
		} else {
			d.timer.Reset(time.Until(d.at))
		}
	}
	s.changed.Wait()
}

func (c *conn) fail(op string, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

func (c *conn) Read(b []byte) (int, error) {
	s := c.in
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for ; ; c.read.wait(s) {
		switch {
		case c.closed:
			return 0, c.fail("read", net.ErrClosed)
		case c.read.passed():
			return 0, c.fail("read", os.ErrDeadlineExceeded)
		case s.received.Len() > 0 || len(b) == 0:
			n, _ := s.received.Read(b)
			s.unread -= n
			s.changed.Broadcast()
			return n, nil
		case s.eof:
			return 0, io.EOF
		case s.reset:
			return 0, c.fail("read", syscall.ECONNRESET)
		}
	}
}

// Write sends b in one piece. As over TCP, the first write to a peer that has closed succeeds.
func (c *conn) Write(b []byte) (int, error) {
	s := c.out
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for ; ; c.write.wait(s) {
		switch {
		case c.closed:
			return 0, c.fail("write", net.ErrClosed)
		case c.write.passed():
			return 0, c.fail("write", os.ErrDeadlineExceeded)
		case s.reset || s.broken || s.finished:
			return 0, c.fail("write", syscall.EPIPE)
		case len(b) == 0:
			return 0, nil
		case s.unread < window:
			s.send(bytes.Clone(b))
			return len(b), nil
		}
	}
}

// CloseWrite ends the outgoing direction, like that of net.TCPConn.
func (c *conn) CloseWrite() error {
	c.host.net.locked(c.out.finish)()
	return nil
}

func (s *stream) finish() {
	if !s.finished {
		s.finished = true
		s.send(nil)
		s.changed.Broadcast()
	}
}

func (c *conn) Close() error {
	c.host.net.locked(c.close)()
	return nil
}

func (c *conn) close() {
	delete(c.host.net.conns, c)
	c.closed, c.in.abandoned = true, true
	// Unread bytes make the kernel reset the connection, which frees a writer that waits for room.
	c.in.broken = c.in.broken || (c.in.received.Len() > 0 && !c.in.silent)
	c.in.received = bytes.Buffer{}
	c.out.finish()
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.read.set(c.in, t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.write.set(c.out, t) }

func (d *deadline) set(s *stream, t time.Time) error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	d.at = t
	s.changed.Broadcast()
	return nil
}
