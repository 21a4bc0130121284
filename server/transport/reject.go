package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// If a socket is closed while input is unread, TCP drops what the client has not received yet. So the server
// closes its own side first, and for a moment discards whatever still arrives.
const (
	lingerFor    = 500 * time.Millisecond // as long as the client goes on sending
	maxLinger    = 5 * time.Second        // as long as its system has not received all replies
	lingerBytes  = 16 << 20               // limit of what is read meanwhile
	lingerStop   = 20 * time.Millisecond  // when the server stops, for a silent client
	maxLingering = 16                     // refused clients that are closed this carefully at a time
)

// linger gives a client time to receive the last replies: until it closes its side, or has been silent for
// quiet. The caller then closes the connection.
func linger(nc net.Conn, buf []byte, quiet time.Duration) {
	half, ok := nc.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	// Over TLS, the client may not have room for the end of the stream yet.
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
			over = over || !now.Before(until) // otherwise Shutdown has woken the connection
		} else if err != nil {
			return
		}
		// What has reached the client's system can still be read.
		if over && (unackedBytes(nc) == 0 || now.Sub(begin) >= maxLinger) {
			return
		}
	}
}

// rejectConn tells a client why it is refused, and closes the connection. It does not block: only a few clients
// at a time get a goroutine and the time to read.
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

// writeErrorLine writes an error line. A new socket always has room for it.
func writeErrorLine(nc net.Conn, line string) {
	w := resp.Writer{}
	w.Error(line)
	_ = nc.SetWriteDeadline(time.Now())
	_, _ = nc.Write(w.B)
}
