// Package pipe provides in-process connections. Unlike net.Pipe, they are buffered, because a Redis client writes a
// whole pipeline before it reads the first reply.
package pipe

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// The address of both ends of a pipe. It includes a port, because clients split the addresses in CLIENT LIST at the
// colon.
const (
	Network = "in-process"
	Address = Network + ":0"
)

const (
	capacity   = 16 << 20 // writers block at this many unread bytes; larger than default TCP buffers
	maxIdleBuf = 64 << 10 // the largest buffer that stays allocated while it is empty
)

// Listener is a net.Listener whose connections come from Dial.
type Listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Listen returns a new Listener.
func Listen() *Listener { return &Listener{conns: make(chan net.Conn), closed: make(chan struct{})} }

// Dial connects to the listener. It blocks until the connection is accepted, the listener is closed or ctx ends.
func (l *Listener) Dial(ctx context.Context) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	up, down := newStream(), newStream()
	select {
	case l.conns <- &conn{in: up, out: down}:
		return &conn{in: down, out: up}, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (*Listener) Addr() net.Addr { return addr{} }

type addr struct{}

func (addr) Network() string { return Network }
func (addr) String() string  { return Address }

// stream is one direction of a connection.
type stream struct {
	mu             sync.Mutex
	changed        sync.Cond
	data           bytes.Buffer
	reader, writer streamEnd
}

type streamEnd struct {
	closed   bool
	deadline time.Time
	timer    *time.Timer // wakes waiters at the deadline
}

func newStream() *stream {
	s := new(stream)
	s.changed.L = &s.mu
	return s
}

func (e *streamEnd) err() error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !e.deadline.IsZero() && time.Until(e.deadline) <= 0:
		return os.ErrDeadlineExceeded
	}
	return nil
}

// waitForChange waits for a change, or for the deadline of e.
func (s *stream) waitForChange(e *streamEnd) {
	switch {
	case e.deadline.IsZero():
	case e.timer == nil:
		e.timer = time.AfterFunc(time.Until(e.deadline), func() { s.updateAndNotify(func() {}) })
	default:
		e.timer.Reset(time.Until(e.deadline))
	}
	s.changed.Wait()
}

func (s *stream) updateAndNotify(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.changed.Broadcast()
}

func (e *streamEnd) close() {
	e.closed = true
	if e.timer != nil {
		e.timer.Stop()
	}
}

type conn struct {
	in, out *stream
	writing sync.Mutex // prevents concurrent Writes from interleaving
}

func (c *conn) Read(b []byte) (int, error) {
	s := c.in
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; ; s.waitForChange(&s.reader) {
		switch err := s.reader.err(); {
		case err != nil || len(b) == 0:
			return 0, err
		case s.data.Len() > 0:
			n, _ := s.data.Read(b)
			if s.data.Len() == 0 && s.data.Cap() > maxIdleBuf {
				s.data = bytes.Buffer{}
			}
			s.changed.Broadcast()
			return n, nil
		case s.writer.closed:
			return 0, io.EOF
		}
	}
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	s := c.out
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; ; s.waitForChange(&s.writer) {
		if err := s.writer.err(); err != nil {
			return n, err
		}
		if s.reader.closed {
			// As with TCP, the first write after the peer has closed succeeds. The client then reads the error that
			// explains the close, or an EOF that makes it reconnect.
			s.writer.close()
			return len(b), nil
		}
		if size := min(len(b)-n, capacity-s.data.Len()); size > 0 {
			s.data.Write(b[n : n+size])
			s.changed.Broadcast()
			n += size
		}
		if n == len(b) {
			return n, nil
		}
	}
}

func (c *conn) Close() error {
	c.in.updateAndNotify(c.in.reader.close)
	c.out.updateAndNotify(c.out.writer.close)
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.updateAndNotify(func() { c.in.reader.deadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.updateAndNotify(func() { c.out.writer.deadline = t })
	return nil
}

func (*conn) LocalAddr() net.Addr  { return addr{} }
func (*conn) RemoteAddr() net.Addr { return addr{} }
