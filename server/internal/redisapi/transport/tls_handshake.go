package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/resp"
)

// handshakeTimeout is how long the server waits for the TLS handshake of a client.
const handshakeTimeout = 10 * time.Second

// handshake does the server's part of a TLS handshake.
func handshake(c *tls.Conn, within time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(within))
	if err := c.Handshake(); err != nil {
		return err
	}
	return c.SetReadDeadline(time.Time{})
}

// handshakeIfTLS does the handshake if this is a TLS connection. It returns false if the connection must be closed.
// A failed handshake is logged, except during shutdown.
func (c *conn) handshakeIfTLS() bool {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return true
	}
	err := handshake(t, handshakeTimeout)
	if err == nil {
		return true
	}
	if c.s.draining.Load() {
		return false // the server is shutting down
	}
	if t.ConnectionState().Version == 0 && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		// Not counted as a failure: load balancer health checks connect and disconnect without a handshake.
		c.s.o.Log.Debug("a client disconnected before its TLS handshake", "id", c.info.ID, "error", err)
		return false
	}
	n := c.s.tlsFailed.Add(1)
	c.reportDisconnect(resp.CauseTLSHandshake)
	c.s.logRateLimited(&c.s.tlsFailedLogged, "a TLS handshake failed, the connection is closed: "+certs.WhyHandshake(err, handshakeTimeout),
		"id", c.info.ID, "client", c.info.Remote, "error", err, "failed_so_far", n)
	sock := t.NetConn()
	if plain := new(tls.RecordHeaderError); errors.As(err, plain) && plain.Conn != nil {
		writeErrorLine(sock, "ERR this port speaks TLS, and the client does not: connect with TLS, as redis-cli --tls does")
	}
	linger(sock, make([]byte, 512), lingerFor)
	return false
}

// logRateLimited logs at Info level at most once a minute, and otherwise at Debug level. It is for events that a
// misconfigured client can cause a thousand times a second.
func (s *Server) logRateLimited(logged *atomic.Int64, text string, args ...any) {
	log := s.o.Log.Debug
	if shouldLogNow(logged) {
		log = s.o.Log.Info
	}
	log(text, args...)
}

// shouldLogNow rate-limits a log message to once per logEvery. *logged is when the message was last logged, in Unix
// ns. It is updated if the result is true.
func shouldLogNow(logged *atomic.Int64) bool {
	now, last := time.Now().UnixNano(), logged.Load()
	return now-last >= int64(logEvery) && logged.CompareAndSwap(last, now)
}

const logEvery = time.Minute
