package engine

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/internal/statehash"
	"github.com/stint-dev/stint/engine/policy"
)

// The override of an address or a network is stored like that of a key named 198.51.100.0/24. The policy knows
// which prefix lengths are in use, so a decision makes one lookup for each of them, however many networks
// there are.

// SetNetworkOverride sets the override for all requests under p that come from a network or an address.
// Errors are those of SetOverride.
func (tx *Tx) SetNetworkOverride(p *Policy, n netip.Prefix, o Override) error {
	known := p.HasNetworks(n)
	if !known && tx.Level() < policy.RulesLevel {
		return ErrLevel
	}
	if !known {
		// First, so that a crash in between leaves no override that is listed but never looked up.
		tx.editPolicies(func(s *policy.Set) bool { return s.Mark(p.Name, tx.now) > 0 && s.MarkNetwork(p.Name, n) })
	}
	return tx.SetOverride(p, policy.AppendNetwork([]byte(p.Name+":"), n), o)
}

// countAddressOverride counts the stored overrides of addresses and networks, by a hash of their policy's name. A
// policy does not know whether it has any for single addresses.
func (ks *Keyspace) countAddressOverride(key []byte, n int32) {
	counter, rest := ks.addressOverridesOf(key)
	if _, ok := policy.ParseNetwork(rest); ok {
		counter.Add(n)
	}
}

// addressOverridesOf returns the count for the policy of a stored key, which other policies may share, and the key
// without the policy's name.
func (ks *Keyspace) addressOverridesOf(key []byte) (_ *atomic.Int32, rest []byte) {
	name, rest, _ := bytes.Cut(key, []byte(":"))
	return &ks.addressOverrides[statehash.Bytes(name)%uint64(len(ks.addressOverrides))], rest
}

// Applying returns the override that decides for a key of p, and the key under which that is stored: the key
// itself, or that of an address or a network. under is nil if there is none.
func (tx *Tx) Applying(p *Policy, key []byte) (o Override, under []byte) {
	_, under = tx.applying(p, key, false)
	if under == nil {
		return o, nil
	}
	o, ok := tx.Override(p, under)
	if !ok {
		return o, nil
	}
	return o, bytes.Clone(under)
}

// CounterFor returns the key to decide on for a request from p.From. That is key, unless a network's limit with
// another period applies and the key is not of that address alone. Callers elsewhere may share such a key, and
// the faster limit would refill it for them. So the network gets a counter of its own: api:(10.0.0.0/8)alice.
func (tx *Tx) CounterFor(p *Policy, key []byte) []byte {
	if !p.From.IsValid() {
		return key
	}
	o, under := tx.applying(p, key, false)
	if o.Rule != policy.OtherLimit || bytes.Equal(under, key) {
		return key
	}
	if o.Day != 0 {
		o, _, _ = tx.findOverride(p, under, false) // without the key's billing day, which holds for all its callers
	}
	by := p.Policy
	o.Apply(&by)
	if by.Window(tx.now) == p.Window(tx.now) && by.Zone == p.Zone {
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

// networkIn returns what CounterFor has inserted into key to make counter, or nil if counter is no result of that.
func networkIn(counter, key []byte) []byte {
	const longest = len("(ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255/128)")
	name, n := bytes.IndexByte(key, ':')+1, len(counter)-len(key)
	if n < 1 || n > longest || counter[name] != '(' || !bytes.HasPrefix(counter, key[:name]) || !bytes.HasSuffix(counter, key[name:]) {
		return nil
	}
	return counter[name : name+n]
}

// withNetwork is the inverse of networkIn.
func withNetwork(key, network []byte) []byte {
	name := bytes.IndexByte(key, ':') + 1
	return slices.Concat(key[:name], network, key[name:])
}

// applying is Applying without the note. under is valid until the next call. The key is the last one that was
// found, but others may have been locked before it.
//
// The caller's address is p.From, or else the key if that is one. The key's own override comes before that of
// the address, but does not lift a block, unless it exempts one address of a blocked network. A billing day alone
// comes before nothing: it only says in which month the address's override counts.
func (tx *Tx) applying(p *Policy, key []byte, decide bool) (o Override, under []byte) {
	if p.Overrides == 0 {
		return o, nil
	}
	name := key[:bytes.IndexByte(key, ':')+1]
	from, isAddress := policy.ParseNetwork(key[len(name):])
	if p.From.IsValid() {
		from = p.From
	}
	final := false
	if from.IsValid() {
		s := tx.scratch()
		for n := range p.Networks(from) {
			s.network = policy.AppendNetwork(append(s.network[:0], name...), n)
			if found, _, ok := tx.findOverride(p, s.network, decide); ok {
				o, under = found, s.network
				final = o.Rule == policy.Block && (!isAddress || n.IsSingleIP() || n == from)
				break
			}
		}
	}
	own, _, ok := tx.findOverride(p, key, decide)
	if o.Until <= tx.now { // the last lookup may have advanced the time
		o, under = Override{}, nil
	}
	if ok && (under == nil || (!final && own.Rule != policy.SameLimit)) {
		return own, key
	}
	if own.Day != 0 { // also under a block, for a cost that is forced past it
		o.Day, o.Zone = own.Day, cmp.Or(own.Zone, o.Zone)
	}
	return o, under
}
