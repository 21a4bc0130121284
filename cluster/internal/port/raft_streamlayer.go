package port

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// AcceptRaft starts accepting Raft connections, once the node has become a member. Options.Self must not change
// afterwards. Existing connections are closed, because their handshakes used the old identity.
func (p *Port) AcceptRaft() {
	p.mu.Lock()
	p.raft = true
	clear(p.links)
	p.mu.Unlock()
	p.closeConns()
}

// Accept waits for a connection for Raft. After Close it returns net.ErrClosed.
func (p *Port) Accept() (net.Conn, error) {
	select {
	case c := <-p.streams:
		return c, nil
	case <-p.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Dial opens a connection for Raft. The address has the form host:port#ID, where ID is the
// node that must answer there.
func (p *Port) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	addr, id, _ := strings.Cut(string(address), "#")
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	if id == p.o.Self().ID {
		return p.dialSelf(ctx)
	}
	if p.hasTooManyStreams(id) {
		return nil, dialError{errTooManyStreams}
	}
	c, err := p.connect(ctx, addr, hello{Raft: true, To: id})
	if err != nil {
		return nil, dialError{err} // do not return c: a nil *conn would become a non-nil net.Conn
	}
	return p.newOutgoingStream(c, id, timeout)
}

var errTooManyStreams = errors.New("too many requests are waiting for the node")

type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// IsStale reports whether a connection from Dial has failed because the peer had closed it.
func IsStale(err error) bool {
	if err == nil || errors.As(err, new(dialError)) {
		return false
	}
	// Raft's codec wraps errors with a Cause method instead of Unwrap.
	if wrapped, ok := err.(interface{ Cause() error }); ok {
		err = wrapped.Cause()
	}
	return isPeerDownError(err)
}

// dialSelf connects to this node through an in-memory pipe, because behind NAT a node may be unable to reach its
// own advertised address.
func (p *Port) dialSelf(ctx context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	c, err := p.trackConn(far)
	if err != nil {
		return nil, err
	}
	if !p.offerStream(ctx, c) {
		return nil, ctx.Err()
	}
	return near, nil
}

// offerStream waits until Accept returns c. If ctx ends first, it closes c.
func (p *Port) offerStream(ctx context.Context, c net.Conn) (accepted bool) {
	select {
	case p.streams <- c:
		return true
	case <-ctx.Done():
		_ = c.Close()
		return false
	}
}

// Addr is the address at which other nodes reach this one.
func (p *Port) Addr() net.Addr { return address(p.o.Advertise) }

type address string

func (address) Network() string { return "tcp" }

func (a address) String() string { return string(a) }
