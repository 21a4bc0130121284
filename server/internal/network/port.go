package network

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/network/certs"
)

// This file holds the code shared by the HTTP, gRPC and admin ports: TLS, and rejecting clients that speak the wrong
// protocol.

const (
	// HandshakeTimeout is how long a client has for its TLS handshake.
	HandshakeTimeout = 5 * time.Second

	// TLSRecord is the first byte of a TLS connection.
	TLSRecord = 0x16

	lingerFor   = time.Second
	lingerBytes = 64 << 10
)

// PortTLS is the server-side TLS configuration of one port. A nil *TLS means plaintext.
type PortTLS struct {
	Certificates *certs.Certificates
	Protocols    []string // for ALPN, by preference
	// Optional lets clients connect without a certificate. The port's handler must then check for a certificate
	// itself.
	Optional bool

	mu           sync.Mutex
	from, config *tls.Config
}

// ListenPort opens a listener on host:port or tls:host:port. The returned *TLS is t if addr has the tls: prefix, and
// nil otherwise. The listener itself does no TLS: pass each connection to TLS.Server.
func ListenPort(ctx context.Context, addr string, t *PortTLS) (net.Listener, *PortTLS, error) {
	bare, secure := strings.CutPrefix(addr, "tls:")
	switch {
	case !secure:
		t = nil
	case t.Certificates == nil:
		return nil, nil, fmt.Errorf("open the listener %s: there is no certificate", addr)
	}
	l, err := Listen(ctx, bare)
	return l, t, err
}

// Addr returns the address of l, with "tls" as its network if the port has TLS.
func (t *PortTLS) Addr(l net.Listener) net.Addr {
	if t == nil {
		return l.Addr()
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok {
		return TLSAddr{TCPAddr: tcp}
	}
	return Name{Net: "tls", HostPort: l.Addr().String()}
}

// URL returns the address of l for the log.
func (t *PortTLS) URL(l net.Listener) string {
	if t != nil {
		return "https://" + l.Addr().String() + "/"
	}
	return "http://" + l.Addr().String() + "/"
}

// Server wraps c in TLS with the current certificates, or returns c unchanged if t is nil. It does no I/O.
func (t *PortTLS) Server(c net.Conn) net.Conn {
	if t == nil {
		return c
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := t.Certificates.Config(); now != t.from { // each config has its own ticket keys, so a reload invalidates session tickets
		t.from, t.config = now, now.Clone()
		t.config.NextProtos = t.Protocols
		if t.Optional && now.ClientAuth == tls.RequireAndVerifyClientCert {
			t.config.ClientAuth = tls.VerifyClientCertIfGiven
		}
	}
	return tls.Server(c, t.config)
}

// Handshake performs the TLS handshake if c is a TLS connection. It calls report on failure, unless the server
// closed the connection or the client sent nothing, as with a TCP probe.
func Handshake(c net.Conn, report func(check.WiringCause, ...any)) error {
	t, ok := c.(*tls.Conn)
	if !ok {
		return nil
	}
	_ = t.SetDeadline(time.Now().Add(HandshakeTimeout))
	err := t.Handshake()
	var plain tls.RecordHeaderError
	switch {
	case err == nil:
		_ = t.SetWriteDeadline(time.Time{}) // keep the read deadline for the first request
	case errors.Is(err, net.ErrClosed): // closed by the server
	case t.ConnectionState().Version == 0 && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, os.ErrDeadlineExceeded)):
	case errors.As(err, &plain) && plain.Conn != nil:
		report(check.WiringPlaintext)
		Refuse(plain.Conn, "This port speaks TLS: use https://.")
	default:
		report(check.WiringHandshake, "why", certs.WhyHandshake(err, HandshakeTimeout), "error", check.Clip(err.Error()))
		drainBeforeClose(t.NetConn())
	}
	return err
}

// Refuse sends an HTTP/1.1 400 response with message as its body. The caller closes c.
func Refuse(c net.Conn, message string) {
	_ = c.SetWriteDeadline(time.Now().Add(lingerFor))
	_, _ = fmt.Fprintf(c, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s\n", len(message)+1, message)
	drainBeforeClose(c)
}

// drainBeforeClose briefly discards input while waiting for the client to disconnect. Closing with unread input
// would reset the connection, and the client might never see the error.
func drainBeforeClose(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(lingerFor))
	_, _ = io.CopyN(io.Discard, c, lingerBytes)
}
