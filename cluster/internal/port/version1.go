package port

import (
	"context"
	"errors"
	"fmt"
)

// Version1 distinguishes two releases that both announce protocol version 1. Release f81e6cd encodes calls as
// version 2 does, and is compatible. Release 2191c07 encodes some calls differently, and is rejected. So a peer
// that negotiates version 1 is probed on a second connection before the first connection is used.
type Version1 struct {
	// Probe is the kind of a call without payload that both releases handle identically.
	Probe uint8
	// Check inspects the reply to Probe. It returns a *RefusedError for an incompatible peer.
	Check func(reply []byte) error
	// Locate returns the address of a peer that has dialed this node, or "" if it is unknown. Returning a
	// *RefusedError rejects the peer.
	Locate func(id string) (addr string, err error)
	// Ambiguous is the kind of call whose reply an incompatible peer would misread. A peer that cannot be probed,
	// because it is joining or has moved, may make calls of all other kinds.
	Ambiguous uint8
}

// probeTimeout leaves time to answer a handshake within the peer's dialTimeout.
const probeTimeout = dialTimeout / 2

// verifyPeerVersion returns nil if the node at addr is compatible. Only a node that negotiated version 1 needs to
// be probed.
func (p *Port) verifyPeerVersion(ctx context.Context, version uint8, addr, id string) error {
	if version > 1 {
		return nil
	}
	reply, err := p.probeOnNewConn(ctx, addr, id)
	if err != nil {
		// Do not wrap err: a *RefusedError here, as from another node at a stale address, does not mean that the
		// peer is incompatible.
		return fmt.Errorf("probe the release at %s: %v", addr, err)
	}
	return p.o.Version1.Check(reply)
}

// verifyCallerVersion runs verifyPeerVersion for an incoming connection, and sets c.verified.
func (p *Port) verifyCallerVersion(c *conn, h hello) error {
	c.verified = h.Version > 1
	if c.verified {
		return nil
	}
	addr, err := p.o.Version1.Locate(h.From)
	if err != nil {
		return err
	}
	if addr == "" {
		return errors.New("the peer's address is unknown")
	}
	ctx, cancel := context.WithTimeout(p.ctx, probeTimeout)
	defer cancel()
	err = p.verifyPeerVersion(ctx, h.Version, addr, h.From)
	c.verified = err == nil
	return err
}
