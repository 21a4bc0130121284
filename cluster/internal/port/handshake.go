package port

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"time"
)

// clientHandshake performs the TLS and protocol handshakes on an outgoing connection.
func (p *Port) clientHandshake(ctx context.Context, c *conn, addr string, h hello) error {
	config := p.o.ClientTLS
	if p.o.GetClientTLS != nil {
		config = p.o.GetClientTLS()
	}
	if config != nil {
		if config.ServerName == "" {
			host, _, err := net.SplitHostPort(addr)
			if err != nil {
				return fmt.Errorf("TLS with %s: %w", addr, err)
			}
			config = config.Clone()
			config.ServerName = host
		}
		t := tls.Client(c.socket, config)
		if err := t.HandshakeContext(ctx); err != nil {
			return fmt.Errorf("TLS with %s: %w", addr, err)
		}
		c.Conn = t
	}
	self := p.o.Self() // read after trackConn, so that AcceptRaft closes any connection that used an outdated identity
	h.Cluster, h.From = self.Cluster, self.ID
	if h.foreign {
		h.Cluster = ""
	}
	if len(p.o.Advertise) <= maxNameLen {
		h.Addr = p.o.Advertise
	}
	b, err := appendHello(nil, h)
	if err == nil {
		_, err = c.Write(b)
	}
	if err == nil {
		_, err = readHelloReply(c, addr)
	}
	if err != nil {
		return fmt.Errorf("handshake with %s: %w", addr, err)
	}
	return nil
}

// serverHandshake performs the TLS and protocol handshakes on an incoming connection.
func (p *Port) serverHandshake(c *conn) (h hello, err error) {
	_ = c.SetDeadline(time.Now().Add(helloTimeout))
	if p.o.ServerTLS != nil {
		t := tls.Server(c.socket, p.o.ServerTLS)
		if err := t.HandshakeContext(p.ctx); err != nil {
			if header := new(tls.RecordHeaderError); errors.As(err, header) && isHello(header.RecordHeader) {
				err = errors.New("a peer connected without TLS: all nodes need the same Raft TLS settings")
				_, _ = c.Write(appendHelloReply(nil, 0, &RefusedError{NotServing, "the receiving node requires TLS"}))
			}
			return h, fmt.Errorf("%w: %w", errTLS, err)
		}
		c.Conn = t
	}
	h, err = readHello(c)
	if err == nil {
		err = p.checkHello(h)
		p.reportMisdirected(h, err)
	}
	if err != nil {
		if refused := new(RefusedError); errors.As(err, &refused) {
			_, _ = c.Write(appendHelloReply(nil, 0, refused))
		}
		return h, err
	}
	p.learnCallerIP(Hint{Addr: h.Addr, ID: h.From, IP: ipOf(c.RemoteAddr())})
	if _, err := c.Write(appendHelloReply(nil, h.Version, nil)); err != nil {
		return h, err
	}
	return h, c.SetDeadline(time.Time{})
}

// reportMisdirected calls Options.Misdirected if err shows that the caller expected a different node or cluster.
func (p *Port) reportMisdirected(h hello, err error) {
	refused, ok := errors.AsType[*RefusedError](err)
	if ok && refused.Code != NotServing && p.o.Misdirected != nil {
		p.o.Misdirected(h.Addr)
	}
}

// checkHello returns an error if the caller must be rejected. A *RefusedError is sent to the caller, and any other
// error just closes the connection.
func (p *Port) checkHello(h hello) error {
	p.mu.Lock()
	raft := p.raft
	p.mu.Unlock()
	self := p.o.Self()
	switch {
	case h.To != "" && h.To != self.ID:
		return &RefusedError{WrongReceiver, fmt.Sprintf("expected node %s, but reached %s", h.To, self.ID)}
	case p.o.Single && h.Cluster == "":
		return net.ErrClosed
	case p.o.Single:
		return &RefusedError{SingleServer, fmt.Sprintf("%s runs as a single server", self.ID)}
	case h.Cluster != "" && self.Cluster != "" && h.Cluster != self.Cluster:
		return &RefusedError{WrongCluster, fmt.Sprintf("%s belongs to cluster %s, but the receiving node is in cluster %s", h.From, h.Cluster, self.Cluster)}
	case h.Raft && !raft:
		return &RefusedError{NotServing, fmt.Sprintf("%s is not accepting Raft connections yet", self.ID)}
	case h.Raft && h.Cluster != self.Cluster:
		return &RefusedError{WrongCluster, fmt.Sprintf("%s belongs to cluster %q, but the receiving node is in cluster %q", h.From, h.Cluster, self.Cluster)}
	}
	return nil
}

// logRejectedConn logs a failed incoming handshake.
func (p *Port) logRejectedConn(c *conn, h hello, err error) {
	level, key, message := slog.LevelInfo, "not stint", "rejected a connection on the Raft port that is not from a stint node"
	refused := new(RefusedError)
	switch {
	case p.ctx.Err() != nil || errors.Is(err, net.ErrClosed):
		return
	case errors.As(err, &refused):
		key, message = "refuse "+h.From+refused.Text, "rejected a peer's handshake on the Raft port"
	case errors.Is(err, errTLS) && !errors.Is(err, io.EOF):
		key, message = "tls", "TLS failed on the Raft port"
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		level = slog.LevelDebug // health checks, port scanners, and the loser of two racing dials
	}
	p.logRateLimited(level, key, message, "remote", c.RemoteAddr(), "node", h.From, "error", err)
}

// isHello reports whether an invalid TLS record header is really the start of a plaintext hello.
func isHello(head [5]byte) bool {
	return (head[0] == classRaft || head[0] == classCalls) && string(head[1:]) == magic[:4]
}
