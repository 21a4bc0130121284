package port

import (
	"net"
	"time"
)

// conn is an incoming or outgoing connection, optionally over TLS. Close closes the raw socket, because closing the
// TLS connection could block on sending the final alert.
type conn struct {
	net.Conn
	p      *Port
	socket net.Conn

	verified bool // the peer of this incoming connection is known to be compatible; see Version1

	// Timeouts of an RPC connection. They are 0 (disabled) on Raft connections, because Raft sets its own
	// deadlines.
	readTimeout  time.Duration // how long a read may wait for data
	writeTimeout time.Duration // how long writing one chunk may take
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
	return c.Conn.Read(b)
}

// writeChunkSize is the number of bytes that must be written within each conn.writeTimeout.
const writeChunkSize = 256 << 10

func (c *conn) Write(b []byte) (n int, err error) {
	if c.writeTimeout == 0 {
		return c.Conn.Write(b)
	}
	for len(b) > 0 && err == nil {
		if err := c.SetWriteDeadline(time.Now().Add(c.writeTimeout)); err != nil {
			return n, err
		}
		var w int
		w, err = c.Conn.Write(b[:min(len(b), writeChunkSize)])
		n, b = n+w, b[w:]
	}
	return n, err
}
