package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"time"

	"github.com/stint-dev/stint/server/internal/rawsock"
)

// socket is a client's connection, below TLS if there is any. It limits writes: each piece of 64 KiB, or the
// rest of the replies, has its own time-out. So a client that reads slowly is served, and one that stops
// reading is closed.
type socket struct {
	net.Conn
	writeTimeout  time.Duration
	writeDeadline time.Time // the deadline of writes
	verifies      bool      // the TLS handshake requires a client certificate
}

const (
	writeChunkSize    = 64 << 10
	finalWriteTimeout = 10 * time.Millisecond // for what a socket takes at once
)

// newSocket wraps a plain connection.
func (s *Server) newSocket(nc net.Conn) *socket {
	if s.o.Loops == 0 || s.o.FlushWaits { // it may stay with its goroutine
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

func (s *socket) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var taken int
		taken, err = s.writeChunk(b[n:min(n+writeChunkSize, len(b))])
		n += taken
	}
	return n, err
}

func (s *socket) writeChunk(b []byte) (n int, err error) {
	// Setting a deadline costs more than sending a small reply, so one is used for a second.
	if now := time.Now(); s.writeDeadline.Sub(now) < s.writeTimeout {
		s.writeDeadline = now.Add(s.writeTimeout + min(s.writeTimeout, time.Second))
		_ = s.Conn.SetWriteDeadline(s.writeDeadline)
	}
	if n, err = s.Conn.Write(b); !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	// The system reports room only when there is a lot of it, so the client may have read some of the earlier
	// bytes.
	s.writeDeadline = time.Time{}
	_ = s.Conn.SetWriteDeadline(time.Now().Add(finalWriteTimeout))
	more, err := s.Conn.Write(b[n:])
	return n + more, err
}

// SetWriteDeadline is for the last message on a connection, such as the alert with which a tls.Conn ends. It
// ignores the deadline, because nobody waits until a client has read that.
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
