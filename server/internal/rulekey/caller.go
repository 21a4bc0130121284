package rulekey

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
)

// Address returns the network under which an IP address is counted with the default prefix lengths.
func Address(a netip.Addr) string { return string(caller.Prefix{}.Append(nil, a)) }

// NamesAddress reports whether the name of a key part suggests that it holds the client's IP address: see
// caller.NamesAddress. It is false for query and path parameters, because the caller controls the URI.
func NamesAddress(name string) bool { return caller.NamesAddress(name) && !FromURI(name) }

// Network returns the network whose counter all addresses in n share, given the prefix lengths p. ok is false if n
// spans several counters.
func Network(p caller.Prefix, n netip.Prefix) (network string, ok bool) {
	counted := p.Of(n.Addr())
	return string(p.Append(nil, n.Addr())), n.IsSingleIP() || (counted.Contains(n.Addr()) && counted.Bits() <= n.Bits())
}

// Spellings returns the forms that a value typed by an operator may have in stored keys: the canonical form, and
// any different legacy form (see dispatch.LegacyKey). name is the name of the header or descriptor entry. The result
// is empty if the name suggests an IP address and the value is not one, or vice versa.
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

// FormatPrefix formats prefix lengths for RULES FORMS, such as "/24/56" in "ip=*/24/56". It returns "" for the
// default lengths.
func FormatPrefix(p caller.Prefix) string {
	if p == (caller.Prefix{}) {
		return ""
	}
	return fmt.Sprintf("/%d/%d", cmp.Or(p.IPv4, 32), cmp.Or(p.IPv6, 64))
}

// ParsePrefix parses the prefix lengths from a RULES FORMS value such as "*/24/56". It returns the default lengths
// for any other value.
func ParsePrefix(value []byte) (p caller.Prefix) {
	if _, err := fmt.Sscanf(string(value), "*/%d/%d", &p.IPv4, &p.IPv6); err != nil {
		return caller.Prefix{}
	}
	return p
}

// Respell canonicalizes the value of a descriptor entry to the form used in counter keys.
func Respell(name, value string) []byte { return caller.Prefix{}.AppendValue(nil, name, value) }
