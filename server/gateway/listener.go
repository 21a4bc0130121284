package gateway

import (
	"bytes"
	"net"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/port"
)

// auditListener reports the requests that net/http refuses by itself. It calls no handler for them and logs
// nothing, so the only trace is the response on the connection. To see it, this listener does TLS itself, and
// net/http tells HTTP/2 by its preface as on a plain port.
type auditListener struct {
	net.Listener
	h   *Handler
	tls *port.TLS
}

func (l auditListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &auditConn{Conn: l.tls.Server(c), h: l.h}, nil
}

type auditConn struct {
	net.Conn
	h     *Handler
	begun bool // Read was called
}

// Read ends a connection that starts TLS on a plain port at once. net/http would wait for the end of a line, which a
// ClientHello may lack.
func (c *auditConn) Read(b []byte) (int, error) {
	if c.begun {
		return c.Conn.Read(b)
	}
	c.begun = true
	if port.Handshake(c.Conn, c.report) == nil {
		n, err := c.Conn.Read(b)
		if n == 0 || b[0] != port.TLSRecord {
			return n, err
		}
		c.report(check.WiringTLS)
	}
	_ = c.Close()
	return 0, net.ErrClosed
}

func (c *auditConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	switch {
	case err != nil:
	case bytes.HasPrefix(b, []byte("HTTP/1.1 431 ")):
		c.report(check.WiringTooLarge)
	case bytes.HasPrefix(b, []byte("HTTP/1.1 400 ")) && !bytes.Contains(b, []byte("application/problem+json")): // not the handler's
		c.report(check.WiringMalformed)
	}
	return n, err
}

func (c *auditConn) report(cause check.WiringCause, args ...any) {
	c.h.Asker.Wiring.Report(c.h.Log, cause, append(args, "client", c.RemoteAddr().String())...)
}
