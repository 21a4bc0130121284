package httpapi

import (
	"bytes"
	"errors"
	"net"
	"os"
	"sync/atomic"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/network"
)

// misconfigListener reports the requests that net/http rejects without calling a handler or logging. Their only
// trace is the response written to the connection. To see that response in plaintext, the listener terminates TLS
// itself. net/http then detects HTTP/2 by its preface, as on a plaintext port.
type misconfigListener struct {
	net.Listener
	h   *Handler
	tls *network.PortTLS
}

func (l misconfigListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &misconfigConn{Conn: l.tls.Server(c), h: l.h}, nil
}

type misconfigConn struct {
	net.Conn
	h     *Handler
	begun bool // Read was called

	// receiving is true from the first byte of a request until its response is written. A read timeout is reported
	// only in that state. Otherwise the connection was just idle, or net/http interrupted its own read.
	receiving atomic.Bool
}

// Read closes the connection immediately if the client starts a TLS handshake on a plaintext port. net/http would
// wait for a newline, which a ClientHello may not contain.
func (c *misconfigConn) Read(b []byte) (int, error) {
	if c.begun {
		return c.readRequest(b)
	}
	c.begun = true
	if network.Handshake(c.Conn, c.reportMisconfig) == nil {
		n, err := c.readRequest(b)
		if n == 0 || b[0] != network.TLSRecord {
			return n, err
		}
		c.reportMisconfig(check.WiringTLS)
	}
	_ = c.Close()
	return 0, net.ErrClosed
}

func (c *misconfigConn) readRequest(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	switch {
	case n > 0:
		c.receiving.Store(true)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.receiving.Load():
		c.receiving.Store(false)
		c.reportMisconfig(check.WiringTimeout)
	}
	return n, err
}

func (c *misconfigConn) Write(b []byte) (int, error) {
	c.receiving.Store(false)
	n, err := c.Conn.Write(b)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.reportMisconfig(check.WiringTimeout)
	case err != nil:
	case bytes.HasPrefix(b, []byte("HTTP/1.1 431 ")):
		c.reportMisconfig(check.WiringTooLarge)
	case bytes.HasPrefix(b, []byte("HTTP/1.1 400 ")) && !bytes.Contains(b, []byte("application/problem+json")): // a 400 from net/http, not from Handler
		c.reportMisconfig(check.WiringMalformed)
	}
	return n, err
}

func (c *misconfigConn) reportMisconfig(cause check.WiringCause, args ...any) {
	c.h.Asker.Wiring.Report(c.h.Log, cause, append(args, "client", c.RemoteAddr().String())...)
}
