package gateway

import (
	"bytes"
	"net"

	"github.com/stint-dev/stint/server/internal/wiring"
)

// auditListener reports the requests that net/http refuses by itself. It calls no handler for them and logs
// nothing, so the only trace is the response on the connection.
type auditListener struct {
	net.Listener
	h *Handler
}

func (l auditListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &auditConn{Conn: c, h: l.h}, nil
}

type auditConn struct {
	net.Conn
	h     *Handler
	begun bool // something was read
}

// tlsHandshake is the first byte of a TLS connection.
const tlsHandshake = 0x16

// Read ends a TLS connection at once. net/http would wait for the end of a line, which a ClientHello may lack.
func (c *auditConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.begun {
		if c.begun = true; b[0] == tlsHandshake {
			c.report(wiring.TLS)
			_ = c.Close()
			return 0, net.ErrClosed
		}
	}
	return n, err
}

func (c *auditConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	switch {
	case err != nil:
	case bytes.HasPrefix(b, []byte("HTTP/1.1 431 ")):
		c.report(wiring.TooLarge)
	case bytes.HasPrefix(b, []byte("HTTP/1.1 400 ")) && !bytes.Contains(b, []byte("application/problem+json")): // not the handler's
		c.report(wiring.Malformed)
	}
	return n, err
}

func (c *auditConn) report(cause wiring.Cause) {
	c.h.Asker.Wiring.Report(c.h.Log, cause, "client", c.RemoteAddr().String())
}
