package bodiless

import (
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// primer precedes the input of a connection that has served requests. net/http answers it without the handler, and
// the response is discarded. Otherwise net/http would take the connection for a new one: it would accept HTTP/2's
// preface, wait for enough bytes to rule that out, and apply a lower limit to the size of the head.
// Until net/http has read the replayed head, the connection counts as idle, as it would without the fast path.
const primer = "OPTIONS * HTTP/1.1\r\nHost: primer\r\n\r\n"

// handOver makes s serve c, and returns without waiting. It returns false if s has been shut down.
func handOver(s *http.Server, c net.Conn) bool {
	l := &singleListener{conn: c}
	_ = s.Serve(l)
	return l.accepted
}

// singleListener returns one connection, and then an error that ends Serve.
type singleListener struct {
	conn     net.Conn
	accepted bool
}

func (l *singleListener) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, io.EOF
	}
	l.accepted = true
	return l.conn, nil
}

func (l *singleListener) Addr() net.Addr { return l.conn.LocalAddr() }
func (l *singleListener) Close() error   { return nil }

// replayConn repeats what the fast path has read of a request, and then continues with the connection.
type replayConn struct {
	net.Conn
	primer  string // the unread part
	pending []byte
	err     error // follows pending, if the fast path has met one

	discardsWrite atomic.Bool // the next write is the response to the primer
	responded     atomic.Bool // a response to the replayed request has begun
	deadline      time.Time   // for reading the replayed request
}

func (c *replayConn) Read(b []byte) (int, error) {
	switch {
	case c.primer != "":
		n := copy(b, c.primer)
		c.primer = c.primer[n:]
		return n, nil
	case len(c.pending) > 0:
		n := copy(b, c.pending)
		c.pending = c.pending[n:]
		return n, nil
	case c.err != nil:
		return 0, c.err
	}
	c.pending = nil
	return c.Conn.Read(b)
}

func (c *replayConn) Write(b []byte) (int, error) {
	if c.discardsWrite.CompareAndSwap(true, false) {
		return len(b), nil
	}
	c.responded.Store(true)
	return c.Conn.Write(b)
}

// SetReadDeadline keeps net/http from starting the replayed request's read timeout anew. The zero time is no timeout,
// but net/http's way to watch a connection once the request has been read.
func (c *replayConn) SetReadDeadline(t time.Time) error {
	if !c.responded.Load() && t.After(c.deadline) {
		t = c.deadline
	}
	return c.Conn.SetReadDeadline(t)
}
