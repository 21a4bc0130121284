package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"time"

	"github.com/stint-dev/stint/server/internal/network/rawsock"
)

// socket wraps a client's connection to enforce the write timeout. With TLS, it sits below the tls.Conn. The
// timeout applies to each chunk of up to 64 KiB, so a slow reader is still served, but a client that stops reading
// is disconnected.
type socket struct {
	net.Conn
	writeTimeout       time.Duration
	writeDeadline      time.Time     // deadline currently set on Conn
	requiresClientCert bool          // the TLS handshake requires a client certificate
	nonblocking        bool          // Conn never waits, so writes need no deadline
	records            *recordReader // nil without TLS
}

const (
	writeChunkSize    = 64 << 10
	finalWriteTimeout = 10 * time.Millisecond // just long enough to write the bytes that fit in the send buffer
)

// newSocket wraps a plain connection.
func (s *Server) newSocket(nc net.Conn) *socket {
	if s.o.Loops == 0 || s.o.FlushWaits { // use the faster raw system calls, because the connection may stay on its goroutine
		nc = rawsock.Conn(nc)
	}
	return &socket{Conn: nc, writeTimeout: s.writeTimeout}
}

// socketOf returns the socket below nc, which the server has accepted.
func socketOf(nc net.Conn) (s *socket, ok bool) {
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn()
	}
	s, ok = nc.(*socket)
	return s, ok
}

// replaceConn continues the stream on nc, which has no write deadline yet.
func (s *socket) replaceConn(nc net.Conn, nonblocking bool) {
	s.Conn = nc
	s.nonblocking = nonblocking
	s.writeDeadline = time.Time{}
}

func (s *socket) Read(b []byte) (int, error) {
	if s.records == nil {
		return s.Conn.Read(b)
	}
	return s.records.receive(s.Conn, b)
}

func (s *socket) Write(b []byte) (n int, err error) {
	if s.nonblocking {
		return s.Conn.Write(b)
	}
	for n < len(b) && err == nil {
		var taken int
		taken, err = s.writeChunk(b[n:min(n+writeChunkSize, len(b))])
		n += taken
	}
	return n, err
}

func (s *socket) writeChunk(b []byte) (n int, err error) {
	// Setting a deadline costs more than sending a small reply, so each deadline is reused for up to a second.
	if now := time.Now(); s.writeDeadline.Sub(now) < s.writeTimeout {
		s.writeDeadline = now.Add(s.writeTimeout + min(s.writeTimeout, time.Second))
		_ = s.Conn.SetWriteDeadline(s.writeDeadline)
	}
	if n, err = s.Conn.Write(b); !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	// Try once more. The kernel reports a socket as writable only when much of its buffer is free, so the client
	// may have read some data despite the timeout.
	s.writeDeadline = time.Time{}
	_ = s.Conn.SetWriteDeadline(time.Now().Add(finalWriteTimeout))
	more, err := s.Conn.Write(b[n:])
	return n + more, err
}

// SetWriteDeadline ignores its argument and switches to finalWriteTimeout. It is meant for the last message on a
// connection, such as TLS's close_notify alert, which is not worth waiting for.
func (s *socket) SetWriteDeadline(time.Time) error {
	s.writeTimeout, s.writeDeadline = finalWriteTimeout, time.Time{}
	return nil
}

// CloseWrite tells the client that nothing more will come.
func (s *socket) CloseWrite() error {
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
