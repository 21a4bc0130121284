package port

import (
	"context"
	"errors"
	"fmt"
)

// Version1 tells apart the two releases that send the same handshake for version 1. f81e6cd has the calls of
// version 2. 2191c07 encodes some differently, and is refused. So a peer that negotiates version 1 is probed
// on a second connection before the first is used.
type Version1 struct {
	// Probe is a kind of call without payload that both releases answer alike.
	Probe uint8
	// Check judges the reply to Probe. It returns a *RefusedError for an incompatible peer.
	Check func(reply []byte) error
	// Locate returns the address of a peer that has dialed this node, or "" if it is unknown. A
	// *RefusedError refuses the peer.
	Locate func(id string) (addr string, err error)
	// Ambiguous is the kind of call whose reply an incompatible peer would misread. A peer that cannot be
	// probed, because it is joining or has moved, is served everything else.
	Ambiguous uint8
}

// probeTimeout leaves time to answer a handshake within the peer's dialTimeout.
const probeTimeout = dialTimeout / 2

// verifyPeerVersion returns nil if the node at addr, with which version was negotiated, is compatible.
func (p *Port) verifyPeerVersion(ctx context.Context, version uint8, addr, id string) error {
	if version > 1 {
		return nil
	}
	reply, err := p.probe(ctx, addr, id)
	if err != nil {
		// Not wrapped: a refusal of the probe, as by another node at a stale address, is no verdict.
		return fmt.Errorf("probe the release at %s: %v", addr, err)
	}
	return p.o.Version1.Check(reply)
}

// verifyCallerVersion is verify for an incoming connection.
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
		return errors.New("its address is unknown")
	}
	ctx, cancel := context.WithTimeout(p.ctx, probeTimeout)
	defer cancel()
	err = p.verifyPeerVersion(ctx, h.Version, addr, h.From)
	c.verified = err == nil
	return err
}
