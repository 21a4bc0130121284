package engine

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// AddressBlockedUntil returns when the block on the address p.UnlessBlocked ends, in unix ns, or 0 if it is not
// blocked. key may be any key of p.
func (tx *Tx) AddressBlockedUntil(p *Policy, key []byte) int64 {
	return tx.addressBlockedUntil(p, key, false)
}

// addressBlockedUntil implements AddressBlockedUntil. It ignores overrides other than blocks, because the address
// may be a proxy's, and a proxy's exemption would disable the limit for everyone. Call it before
// effectiveOverrides, so that key remains the last key looked up.
func (tx *Tx) addressBlockedUntil(p *Policy, key []byte, decide bool) int64 {
	if !p.UnlessBlocked.IsValid() || p.Overrides == 0 {
		return 0
	}
	s, _, _ := tx.networkOverrides(p, key[:bytes.IndexByte(key, ':')+1], networkQuery{from: p.UnlessBlocked}, decide)
	return s.BlockedUntil()
}

// denyBlockedAddress denies a request whose address is blocked but whose key is not. s holds the key's overrides.
// If the key is also banned, the ban is reported instead, so that a sidecar or client can cache it and enforce it
// during an outage.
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

// limitDependsOnCaller reports whether requests for key may get different limits, depending on their
// Policy.UnlessBlocked address: see effectiveOverrides.
func (tx *Tx) limitDependsOnCaller(p *Policy, key []byte) bool {
	if _, isAddress := policy.ParseNetwork(key[bytes.IndexByte(key, ':')+1:]); !isAddress {
		return false
	}
	s, _ := tx.effectiveOverrides(p, key, true)
	return s.HasRule() && s.BlockedUntil() == 0
}

// countAddressBlock is like countAddressOverride, but counts only the records that contain a block. An expired
// block stays counted until its record is rewritten or swept.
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
