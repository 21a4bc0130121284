package port

import (
	"net"
	"time"
)

// conn is an incoming or outgoing connection of the port. It reads and writes through TLS, if there is any.
// Close closes the socket itself, because TLS would wait until the other side has read its last message.
type conn struct {
	net.Conn
	p      *Port
	socket net.Conn

	verified bool // of an incoming connection: the peer is known to be compatible, see Version1

	// Limits of a connection for calls; 0: none. Raft sets deadlines itself.
	readTimeout  time.Duration // how long the other side may send nothing
	writeTimeout time.Duration // how long it may read nothing
}

// trackConn registers a socket, so that Close closes it.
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

// resetOnClose makes the kernel discard what it has not delivered when the socket is closed or the process dies.
// Otherwise it would deliver forwarded requests after a partition, when their callers have long given them up.
func (c *conn) resetOnClose() {
	if tcp, ok := c.socket.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // it fails only on a broken socket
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

// writeChunkSize is how many bytes must be sent within the time of stall.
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
