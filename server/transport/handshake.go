package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// handshakeFor is how long the server waits for the TLS handshake of a client.
const handshakeFor = 10 * time.Second

// handshake does the server's part of a TLS handshake.
func handshake(c *tls.Conn, within time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(within))
	if err := c.Handshake(); err != nil {
		return err
	}
	return c.SetReadDeadline(time.Time{})
}

// secure does the handshake if this is a TLS connection. It returns false if the connection must be closed,
// and has told the client and the operator why.
func (c *conn) secure() bool {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return true
	}
	err := handshake(t, handshakeFor)
	if err == nil {
		return true
	}
	if c.s.draining.Load() {
		return false // the server stops
	}
	if t.ConnectionState().Version == 0 && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		// A load balancer's probe connects and leaves.
		c.s.o.Log.Debug("a client left before its TLS handshake", "id", c.info.ID, "error", err)
		return false
	}
	n := c.s.tlsFailed.Add(1)
	c.s.logRarely(&c.s.tlsFailedLogged, "a TLS handshake failed, the connection is closed: "+whyHandshake(err),
		"id", c.info.ID, "client", c.info.Remote, "error", err, "failed_so_far", n)
	sock := t.NetConn()
	if plain := new(tls.RecordHeaderError); errors.As(err, plain) && plain.Conn != nil {
		refuse(sock, "ERR this port speaks TLS, and the client does not: connect with TLS, as redis-cli --tls does")
	}
	linger(sock, make([]byte, 512), lingerFor)
	return false
}

// logRarely logs what a client with wrong settings may cause a thousand times a second: for operators once a
// minute, otherwise only for debugging.
func (s *Server) logRarely(logged *atomic.Int64, text string, args ...any) {
	log := s.o.Log.Debug
	if logDue(logged) {
		log = s.o.Log.Info
	}
	log(text, args...)
}

// logDue reports whether logEvery has passed since logged, and if so sets it to now.
func logDue(logged *atomic.Int64) bool {
	now, last := time.Now().UnixNano(), logged.Load()
	return now-last >= int64(logEvery) && logged.CompareAndSwap(last, now)
}

const logEvery = time.Minute

// whyHandshake explains the error of a handshake: what went wrong, and who can fix it.
func whyHandshake(err error) string {
	var (
		plain  tls.RecordHeaderError
		verify *tls.CertificateVerificationError
		op     *net.OpError
	)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "the client did not finish it in " + handshakeFor.String()
	case errors.As(err, &plain):
		return "the client does not speak TLS, which this address wants: it has to connect with TLS, or to another address"
	case errors.As(err, &verify):
		return "the client's certificate is none that --tls-ca accepts"
	case errors.As(err, &op) && op.Op == "remote error":
		return "the client does not accept this server, most likely its certificate: it has to trust the authority that signed --tls-cert, and to use a name that is in it"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the client left in the middle of it"
	case strings.Contains(err.Error(), "didn't provide a certificate"):
		return "the client shows no certificate, and --tls-ca demands one"
	}
	return "client and server do not agree"
}
