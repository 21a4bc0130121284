package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/limit"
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

// countAddressBlock counts the stored overrides of addresses and networks that have a block, as countAddressOverride counts
// all of them. One that has ended counts until its record is written or swept.
func (ks *Keyspace) countAddressBlock(key []byte, record limit.Object, n int32) {
	counts, rest := ks.addressOverridesOf(key)
	if _, ok := policy.ParseNetwork(rest); ok && hasBlock(record) {
		counts.blocks.Add(n)
	}
}

func hasBlock(record limit.Object) bool {
	switch record := record.(type) {
	case *layers.Record:
		return slices.ContainsFunc(record.Layers, func(o Override) bool { return o.Rule == policy.Block })
	case *data.Object:
		if record.Type() != data.String {
			return false
		}
		var v data.Value
		record.Open(&v)
		text := v.Text()
		return len(text) > 1 && policy.Rule(text[1]) == policy.Block // see Override.Append
	}
	return false
}
