package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Closing a socket with unread input resets the TCP connection, which drops replies that the client has not
// received yet. So the server does a lingering close: it shuts down its write side, and briefly discards further
// input.
const (
	lingerFor    = 500 * time.Millisecond // how long to linger while the client keeps sending
	maxLinger    = 5 * time.Second        // how long to linger while replies remain unacknowledged
	lingerBytes  = 16 << 20               // bytes of discarded input at which lingering ends early
	lingerStop   = 20 * time.Millisecond  // how long to wait for an idle client during shutdown
	maxLingering = 16                     // maximum number of rejected connections that linger at a time
)

// linger half-closes nc and discards its input, to give the client time to receive the last replies. It returns
// when the client closes its side, is silent for the duration quiet, or reaches lingerFor or lingerBytes.
// Unacknowledged replies extend the wait up to maxLinger. The caller then closes the connection.
func linger(nc net.Conn, buf []byte, quiet time.Duration) {
	half, ok := nc.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	// A timeout is not fatal: with TLS, the close_notify alert may not fit in the socket buffer yet.
	if err := half.CloseWrite(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	begin := time.Now()
	for total := 0; ; {
		until := time.Now().Add(quiet)
		_ = nc.SetReadDeadline(until)
		n, err := nc.Read(buf)
		total += n
		now := time.Now()
		over := now.Sub(begin) >= lingerFor || total >= lingerBytes
		if errors.Is(err, os.ErrDeadlineExceeded) {
			over = over || !now.Before(until) // a timeout before the deadline comes from interruptRead, and does not end the wait
		} else if err != nil {
			return
		}
		// Closing is safe once all replies are acknowledged, because the client can still read them afterwards.
		if over && (unackedBytes(nc) == 0 || now.Sub(begin) >= maxLinger) {
			return
		}
	}
}

// rejectConn sends errorLine and closes the connection, without blocking. Up to maxLingering connections at a time
// get a goroutine for a lingering close. The rest are closed at once, and get the error only if they do not use
// TLS.
func (s *Server) rejectConn(nc net.Conn, errorLine string) {
	if s.rejecting.Add(1) <= maxLingering {
		go func() {
			defer s.wg.Done()
			defer s.rejecting.Add(-1)
			if t, ok := nc.(*tls.Conn); !ok || handshake(t, lingerFor) == nil {
				writeErrorLine(nc, errorLine)
				linger(nc, make([]byte, 512), lingerFor)
			}
			_ = nc.Close()
		}()
		return
	}
	defer s.wg.Done()
	defer s.rejecting.Add(-1)
	if _, ok := nc.(*tls.Conn); !ok {
		writeErrorLine(nc, errorLine)
	}
	_ = nc.Close()
}

// writeErrorLine writes a RESP error, which always fits in a new socket's send buffer.
func writeErrorLine(nc net.Conn, line string) {
	w := resp.Writer{}
	w.Error(line)
	_ = nc.SetWriteDeadline(time.Now())
	_, _ = nc.Write(w.B)
}
