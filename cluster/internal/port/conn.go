package port

import (
	"net"
	"sync/atomic"
	"time"
)

// conn is an incoming or outgoing connection, optionally over TLS. Close closes the raw socket, because closing the
// TLS connection could block on sending the final alert.
type conn struct {
	net.Conn
	p      *Port
	socket net.Conn

	// readTimeout is how long a read of an RPC connection may wait for data. Writes have no timeout: both sides send
	// heartbeats, so a read notices a dead peer, however large a frame and however slow the link.
	readTimeout time.Duration
	reads       *atomic.Uint64 // counts the reads that return data; may be nil
}

// trackConn wraps and registers a socket, so that Port.Close closes it.
func (p *Port) trackConn(socket net.Conn) (*conn, error) {
	c := &conn{Conn: socket, p: p, socket: socket}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		_ = socket.Close()
		return nil, net.ErrClosed
	}
	p.conns[c] = struct{}{}
	return c, nil
}

// resetOnClose sets SO_LINGER to 0, so that the kernel discards unsent data when the socket is closed or the
// process dies. Otherwise forwarded requests could arrive after a partition heals, long after their callers have
// given up.
func (c *conn) resetOnClose() {
	if tcp, ok := c.socket.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // SetLinger fails only on a broken socket
	}
}

func (c *conn) Close() error {
	c.p.mu.Lock()
	delete(c.p.conns, c)
	c.p.mu.Unlock()
	return c.socket.Close()
}

func (c *conn) Read(b []byte) (int, error) {
	if c.readTimeout > 0 {
		if err := c.SetReadDeadline(time.Now().Add(c.readTimeout)); err != nil {
			return 0, err
		}
	}
	n, err := c.Conn.Read(b)
	if n > 0 && c.reads != nil {
		c.reads.Add(1)
	}
	return n, err
}
