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
	// Probe is the RPC kind used to probe a peer. The call has no payload, and both releases handle it identically.
	Probe uint8
	// Check inspects the reply to Probe. It returns a *RefusedError for an incompatible peer.
	Check func(reply []byte) error
	// Locate returns the address of a peer that has dialed this node, or "" if it is unknown. Returning a
	// *RefusedError rejects the peer.
	Locate func(id string) (addr string, err error)
	// Ambiguous is the RPC kind whose reply an incompatible peer would misread, so it is served only to verified
	// peers. Other kinds need no verification, because a peer that is joining or has moved cannot be probed.
	Ambiguous uint8
}

// probeTimeout limits the probe of a version 1 peer during its handshake. It leaves time to reply before the peer's
// dialTimeout expires.
const probeTimeout = dialTimeout / 2

// verifyPeerVersion returns nil if the node at addr is compatible. Only a node that negotiated version 1 needs to
// be probed.
func (p *Port) verifyPeerVersion(ctx context.Context, version uint8, addr, id string) error {
	if version > 1 {
		return nil
	}
	reply, err := p.probeOnNewConn(ctx, addr, id)
	if err != nil {
		// Do not wrap err, because callers take a *RefusedError to mean that the peer is incompatible. Here it may
		// just come from another node at a stale address.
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
