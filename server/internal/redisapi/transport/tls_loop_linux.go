package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/server/internal/network/rawsock"
)

// crypto/tls has no non-blocking API, but a read timeout leaves a tls.Conn usable, even in the middle of a record.
// So on an event loop, the tls.Conn runs over a nonblockingSocket, whose reads time out instead of waiting. A write
// timeout would break the tls.Conn, so writes are buffered instead.
//
// epoll cannot see the buffers of a tls.Conn. A connection therefore waits on a loop only if its last read timed
// out and all its records are sent. Any other connection is handed to a goroutine.

// loopTLS is the TLS state of a connection on an event loop.
type loopTLS struct {
	*tls.Conn
	raw nonblockingSocket
}

// enterLoopTLS switches a TLS connection to non-blocking I/O on fd. The caller holds c.mu.
func (c *conn) enterLoopTLS(secured *tls.Conn, fd int) {
	c.loopTLS = &loopTLS{Conn: secured, raw: nonblockingSocket{fd: fd, info: &c.info}}
	sock, _ := socketOf(secured)
	sock.replaceConn(&c.loopTLS.raw, true)
}

// leaveLoopTLS runs on the goroutine after a handoff, when c.nc is the bare socket. It sends the records that the
// loop could not, and then restores the TLS layer. It returns false if the connection must be closed.
func (c *conn) leaveLoopTLS() bool {
	if _, ok := c.writeBlocking(c.loopTLS.raw.unsent); !ok {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	sock, _ := socketOf(c.loopTLS.Conn)
	sock.replaceConn(c.nc.(*socket).Conn, false)
	c.nc = c.loopTLS.Conn
	c.loopTLS = nil
	return !c.killed
}

// sendCloseNotifyOnLoop sends the closing alert if c uses TLS, without blocking. c must be on an event loop.
func (c *conn) sendCloseNotifyOnLoop() {
	if c.loopTLS != nil {
		_ = c.loopTLS.CloseWrite()
	}
}

// readPlaintext decrypts the records that have arrived into buf. Like recv, it returns EAGAIN if there is no
// plaintext, and 0 and nil at the end of the stream. handOff reports work that epoll would not signal: buffered
// input, a close_notify alert behind the plaintext, or an unsent reply to a key update.
func (c *conn) readPlaintext(buf []byte) (n int, handOff bool, err error) {
	n, err = c.records.readAvailable(c.loopTLS.Conn, buf, 0, tlsReadBudget)
	switch err {
	case os.ErrDeadlineExceeded:
		return n, c.loopTLS.raw.full.Load(), unix.EAGAIN
	case nil, io.EOF:
		return n, n > 0, nil
	}
	return 0, false, err
}

// writePlaintext encrypts and sends out. full reports that some records did not fit in the socket buffer.
func (t *loopTLS) writePlaintext(out []byte) (n int, full bool, err error) {
	if len(out) > tlsRecord { // see conn.writeBlocking
		setTCPCorkOnFD(t.raw.fd, 1)
		defer setTCPCorkOnFD(t.raw.fd, 0)
	}
	n, err = t.Write(out)
	return n, t.raw.full.Load(), err
}

// nonblockingSocket is the net.Conn below a tls.Conn on an event loop. The loop owns and closes fd.
type nonblockingSocket struct {
	fd     int
	info   *ConnInfo
	unsent []byte      // records that did not fit in the socket buffer; protected by the tls.Conn's write lock
	full   atomic.Bool // unsent is not empty; atomic because conn.kill writes an alert from any goroutine
}

func (s *nonblockingSocket) Read(b []byte) (int, error) {
	n, err := rawsock.Recv(s.fd, b)
	switch {
	case n > 0:
		return n, nil
	case err == nil:
		return 0, io.EOF
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
		return 0, os.ErrDeadlineExceeded
	}
	return 0, err
}

func (s *nonblockingSocket) Write(b []byte) (n int, err error) {
	if len(s.unsent) == 0 {
		n, err = sendNonblocking(s.fd, b)
	}
	if err != nil || n == len(b) {
		return n, err
	}
	s.unsent = append(s.unsent, b[n:]...)
	s.full.Store(true)
	return len(b), nil
}

func (s *nonblockingSocket) LocalAddr() net.Addr            { return s.info.Local }
func (s *nonblockingSocket) RemoteAddr() net.Addr           { return s.info.Remote }
func (*nonblockingSocket) Close() error                     { return nil }
func (*nonblockingSocket) SetDeadline(time.Time) error      { return nil }
func (*nonblockingSocket) SetReadDeadline(time.Time) error  { return nil }
func (*nonblockingSocket) SetWriteDeadline(time.Time) error { return nil }
