package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// AddressBlockedUntil returns the end of the block of the address p.UnlessBlocked, unix ns, or 0. key is any key of p.
func (tx *Tx) AddressBlockedUntil(p *Policy, key []byte) int64 {
	return tx.addressBlockedUntil(p, key, false)
}

// addressBlockedUntil ignores all other overrides of the address: it may be a proxy's, whose exemption would turn the limit
// off for everybody. It must be called before applying, because the key must be the last one that was found.
func (tx *Tx) addressBlockedUntil(p *Policy, key []byte, decide bool) int64 {
	if !p.UnlessBlocked.IsValid() || p.Overrides == 0 {
		return 0
	}
	s, _, _ := tx.networkOverrides(p, key[:bytes.IndexByte(key, ':')+1], p.UnlessBlocked, nil, decide)
	return s.BlockedUntil()
}

// denyBlockedAddress answers a request from a blocked address, whose key has the layers s and no block. A ban of the key
// comes first, so that a sidecar or a client learns of it for an outage.
func (tx *Tx) denyBlockedAddress(d *Decision, p *Policy, key []byte, s *layers.Stack, until int64) {
	*d = blockDecision(until, p.Admits(), tx.now)
	d.ByAddress = true
	if p.Ban.After == 0 || s.Effect(p.Kind, p.Limit).Exempt {
		return
	}
	tx.b.find(tx, key, true)
	if v := &tx.v; v.Ban > 0 {
		*d = Decision{Result: banResult(v.Ban, v.Expiry(), p.Admits(), tx.now), Reason: ReasonBanned}
	}
}

// countAddressBlock counts the stored overrides of addresses and networks that have a block, as countAddressOverride counts
// all of them. One that has ended counts until its record is written or swept.
func (ks *Keyspace) countAddressBlock(key []byte, record limit.Object, n int32) {
	counts, rest := ks.addressOverrideCounts(key)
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
