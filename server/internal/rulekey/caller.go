package rulekey

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
)

// Address returns the network in which an address is counted by default.
func Address(a netip.Addr) string { return string(caller.Prefix{}.Append(nil, a)) }

// NamesAddress is caller.NamesAddress for a part of a key. No parameter has the address, because the caller writes the URI.
func NamesAddress(name string) bool { return caller.NamesAddress(name) && !FromURI(name) }

// Network returns the network in which all addresses of n are counted. ok is false if they are counted apart.
func Network(p caller.Prefix, n netip.Prefix) (network string, ok bool) {
	counted := p.Of(n.Addr())
	return string(p.Append(nil, n.Addr())), n.IsSingleIP() || (counted.Contains(n.Addr()) && counted.Bits() <= n.Bits())
}

// Spellings returns the values under which a header or a descriptor's entry of this name counts what an operator has
// typed: today's, and that of package legacykey if it differs. It is empty if the name is for another kind of value.
func Spellings(p caller.Prefix, name, typed string) (values []string) {
	n, isAddress := policy.ParseNetwork([]byte(typed))
	switch network, ok := Network(p, n); {
	case isAddress != NamesAddress(name):
		return nil
	case !isAddress:
		values = []string{string(p.AppendValue(nil, name, typed)), typed}
	case n.IsSingleIP() && p == caller.Prefix{}:
		values = []string{network, typed}
	case ok:
		values = []string{network}
	}
	return slices.Compact(values)
}

// FormatPrefix returns what follows the * of an address in RULES FORMS: /24/56, or nothing for the default.
func FormatPrefix(p caller.Prefix) string {
	if p == (caller.Prefix{}) {
		return ""
	}
	return fmt.Sprintf("/%d/%d", cmp.Or(p.IPv4, 32), cmp.Or(p.IPv6, 64))
}

// ParsePrefix reads the value of a part in RULES FORMS.
func ParsePrefix(value []byte) (p caller.Prefix) {
	if _, err := fmt.Sscanf(string(value), "*/%d/%d", &p.IPv4, &p.IPv6); err != nil {
		return caller.Prefix{}
	}
	return p
}

// Respell returns the value of a descriptor's entry as it is counted.
func Respell(name, value string) []byte { return caller.Prefix{}.AppendValue(nil, name, value) }
