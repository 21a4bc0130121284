package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/policy"
)

// applyingWithBlock is applying, with the block of the address p.UnlessBlocked on top of the key's layers. No other
// override of that address applies: it may be a proxy's, whose exemption would turn the limit off for everybody.
func (tx *Tx) applyingWithBlock(p *Policy, key []byte, decide bool) (s layers.Stack, under []byte) {
	if !p.UnlessBlocked.IsValid() || p.Overrides == 0 {
		return tx.applying(p, key, decide)
	}
	// The address comes first, because the key must be the last one that was found.
	room, name := tx.scratch(), key[:bytes.IndexByte(key, ':')+1]
	ofAddress, network, _ := tx.stackOfNetworks(p, name, p.UnlessBlocked, nil, decide)
	until := ofAddress.BlockedUntil()
	room.blocker = append(room.blocker[:0], network...)
	s, under = tx.applying(p, key, decide)
	if until <= tx.now {
		return s, under
	}
	room.blocked = room.blocked[:0]
	if s.HasRule() {
		room.blocked = append(room.blocked, s.Layers...)
	}
	room.blocked = append(room.blocked, Override{Rule: policy.Block, Until: until})
	s.Layers = room.blocked
	return s, room.blocker
}
