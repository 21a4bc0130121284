package engine

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/statehash"
	"github.com/stint-dev/stint/engine/policy"
)

// The override of an address or a network is stored like that of a key named 198.51.100.0/24. The policy knows
// which prefix lengths are in use, so a decision makes one lookup for each of them, however many networks
// there are.

// SetNetworkOverride sets the override for all requests under p that come from a network or an address.
// Errors are those of SetOverride.
func (tx *Tx) SetNetworkOverride(p *Policy, n netip.Prefix, o Override) error {
	return NetworkLayersOf(tx, p, n).Push(o, false)
}

// countAddressOverride counts the stored overrides of addresses and networks, by a hash of their policy's name. A
// policy does not know whether it has any for single addresses.
func (ks *Keyspace) countAddressOverride(key []byte, n int32) {
	counts, rest := ks.addressOverrideCounts(key)
	if _, ok := policy.ParseNetwork(rest); ok {
		counts.all.Add(n)
	}
}

// addressCounts counts records of overrides: all, and those with a block.
type addressCounts struct{ all, blocks atomic.Int32 }

// addressOverrideCounts returns the counts for the policy of a stored key, which other policies may share, and the key
// without the policy's name.
func (ks *Keyspace) addressOverrideCounts(key []byte) (_ *addressCounts, rest []byte) {
	name, rest, _ := bytes.Cut(key, []byte(":"))
	return &ks.addressOverrides[statehash.Bytes(name)%uint64(len(ks.addressOverrides))], rest
}

// Applying returns the override that decides for a key of p, and the key under which that is stored: the key
// itself, or that of an address or a network. under is nil if there is none. A block lasts as long as those directly
// beneath it.
func (tx *Tx) Applying(p *Policy, key []byte) (o Override, under []byte) {
	s, under := tx.effectiveOverrides(p, key, false)
	if under == nil {
		return o, nil
	}
	blockedUntil := s.BlockedUntil()
	o, ok := tx.Override(p, under)
	if !ok {
		return o, nil
	}
	if o.Rule == policy.Block {
		o.Until = max(o.Until, blockedUntil)
	}
	return o, bytes.Clone(under)
}

// CounterFor returns the key to decide on for a request from p.From. That is key, unless a network's limit with
// another period applies and the key is not of that address alone. Callers elsewhere may share such a key, and
// the faster limit would refill it for them. So the network gets a counter of its own: api:(10.0.0.0/8)alice.
// A bucket with tiers keeps its tokens and not their share, so there any other limit would.
func (tx *Tx) CounterFor(p *Policy, key []byte) []byte {
	if !p.From.IsValid() {
		return key
	}
	s, under := tx.effectiveOverrides(p, key, false)
	if under == nil || s.Top().Rule.Decides() || bytes.Equal(under, key) {
		return key
	}
	s.Day, s.Zone = 0, nil // the key's billing day holds for all its callers
	by := *p
	applyOverrides(&by, &s)
	if p.Ceiling == 0 && by.Window(tx.now) == p.Window(tx.now) && by.Zone == p.Zone {
		return key
	}
	name := bytes.IndexByte(key, ':') + 1
	for word := range bytes.FieldsFuncSeq(key[name:], func(r rune) bool { return r == '=' || r == ',' || r == ' ' }) {
		if n, ok := policy.ParseNetwork(word); ok && (n.IsSingleIP() || n.Bits() == 64) && caller.In(n, p.From.Addr()) {
			return key
		}
	}
	return slices.Concat(key[:name], []byte("("), under[name:], []byte(")"), key[name:])
}

// mayHaveNetworkLimit reports whether CounterFor can return a key of p for a network's limit with another period.
func mayHaveNetworkLimit(p *Policy, key []byte) bool {
	if p.Overrides == 0 {
		return false
	}
	name := bytes.IndexByte(key, ':') + 1
	for word := range bytes.FieldsFuncSeq(key[name:], func(r rune) bool { return strings.ContainsRune("=, ()", r) }) {
		if _, ok := policy.ParseNetwork(word); ok {
			return true
		}
	}
	return false
}

// networkInCounterKey returns what CounterFor has inserted into key to make counter, or nil if counter is no result of that.
func networkInCounterKey(counter, key []byte) []byte {
	const longest = len("(ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255/128)")
	name, n := bytes.IndexByte(key, ':')+1, len(counter)-len(key)
	if n < 1 || n > longest || counter[name] != '(' || !bytes.HasPrefix(counter, key[:name]) || !bytes.HasSuffix(counter, key[name:]) {
		return nil
	}
	return counter[name : name+n]
}

// networkCounterKey is the inverse of networkInCounterKey.
func networkCounterKey(key, network []byte) []byte {
	name := bytes.IndexByte(key, ':') + 1
	return slices.Concat(key[:name], network, key[name:])
}

// effectiveOverrides returns the layers that apply to a key, without notes, and the key under which the deciding ones are stored.
// Both are valid until the next call. The key is the last one that was found, but others may have been locked before it.
//
// The caller's address is p.From, or else the key if that is one. The key's own override comes before that of
// the address, but does not lift a block, unless it exempts one address of a blocked network. A billing day alone
// comes before nothing: it only says in which month the address's override counts. The raises of an address or a
// network apply to what it would get from the networks around it.
func (tx *Tx) effectiveOverrides(p *Policy, key []byte, decide bool) (s layers.Stack, sourceKey []byte) {
	if p.Overrides == 0 {
		return s, nil
	}
	name := key[:bytes.IndexByte(key, ':')+1]
	address, isAddress := policy.ParseNetwork(key[len(name):])
	from := address
	if p.From.IsValid() {
		from = p.From
	}
	if !from.IsValid() {
		s, _ = tx.findOverrides(p, key, decide)
		if s.Empty() {
			return s, nil
		}
		return s, key
	}
	s, sourceKey, decidedBy := tx.networkOverrides(p, name, from, key, decide)
	own, _ := tx.findOverrides(p, key, decide)
	s.Prune(&p.Policy, tx.now) // the last lookup may have advanced the time
	final := s.BlockedUntil() > 0 && (!isAddress || decidedBy.IsSingleIP() || decidedBy == from)
	switch {
	case !s.HasRule() && own.Empty():
		return s, nil
	case !s.HasRule():
		return own, key
	case !own.HasRule():
	case final:
		s.Layers = slices.Insert(s.Layers, 0, own.Layers...)
	case own.OnlyRaises() && address == from:
		s.Layers = append(s.Layers, own.Layers...)
		if !s.Top().Rule.Decides() {
			sourceKey = key
		}
	default:
		return own, key
	}
	tx.scratch().applied = s.Layers
	s.Day, s.Zone = own.Day, own.Zone // also under a block, for a cost that is forced past it
	return s, sourceKey
}

// networkOverrides returns the layers of the narrowest network around from that has more than raises, which is decidedBy,
// and above them the raises of narrower ones. under is the key of the layer that applies. The record under except is
// left out.
func (tx *Tx) networkOverrides(p *Policy, name []byte, from netip.Prefix, except []byte, decide bool) (s layers.Stack, sourceKey []byte, decidedBy netip.Prefix) {
	buf := tx.scratch()
	s.Layers = buf.applied[:0]
	for n := range p.Networks(from) {
		buf.lookup = policy.AppendNetwork(append(buf.lookup[:0], name...), n)
		if bytes.Equal(buf.lookup, except) {
			continue
		}
		found, _ := tx.findOverrides(p, buf.lookup, decide)
		if !found.HasRule() {
			continue
		}
		if sourceKey == nil || found.Top().Rule.Decides() {
			buf.network = append(buf.network[:0], buf.lookup...)
			sourceKey = buf.network
		}
		s.Layers = slices.Insert(s.Layers, 0, found.Layers...)
		buf.applied = s.Layers
		if !found.OnlyRaises() {
			return s, sourceKey, n
		}
	}
	return s, sourceKey, decidedBy
}
