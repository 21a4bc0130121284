// Package caller gives each caller of an HTTP service one spelling in keys, however it writes its address or its
// credentials. Rules, Envoy's service, network overrides and the Go middleware share it.
//
// Applications should not import it.
package caller

import (
	"cmp"
	"net/netip"
	"strings"
)

// ParseAddress reads an address, with a port or without, and drops its zone. IPv4 mapped into IPv6 is IPv4.
func ParseAddress(text string) (a netip.Addr, ok bool) {
	// An error of netip allocates, so the form is told first.
	if colon := strings.LastIndexByte(text, ':'); colon > 0 && (text[colon-1] == ']' || strings.IndexByte(text, ':') == colon) {
		addrPort, _ := netip.ParseAddrPort(text)
		a = addrPort.Addr()
	} else if text != "" {
		a, _ = netip.ParseAddr(strings.Trim(text, "[]"))
	}
	return a.Unmap().WithZone(""), a.IsValid()
}

// The ranges whose addresses stand for IPv4 hosts.
var (
	nat64     = netip.MustParsePrefix("64:ff9b::/32") // the well-known prefix of RFC 6052, and those for local use of RFC 8215
	sixToFour = netip.MustParsePrefix("2002::/16")    // RFC 3056
	teredo    = netip.MustParsePrefix("2001::/32")    // RFC 4380
)

// IPv4 returns the public IPv4 address that an address of NAT64, 6to4 or Teredo stands for, or zero. Networks around a
// of at most shared bits say nothing about that host.
//
// A private address is not returned: it is not the host of that address here, whose exemptions it would get.
func IPv4(a netip.Addr) (host netip.Addr, shared int) {
	switch b := a.As16(); {
	case sixToFour.Contains(a):
		host, shared = netip.AddrFrom4([4]byte(b[2:])), 16
	case teredo.Contains(a):
		host, shared = netip.AddrFrom4([4]byte{^b[12], ^b[13], ^b[14], ^b[15]}), 96
	case nat64.Contains(a) && [4]byte(b[8:]) == [4]byte{}: // a /96; shorter prefixes put the host elsewhere
		host, shared = netip.AddrFrom4([4]byte(b[12:])), 96
	}
	if !host.IsGlobalUnicast() || host.IsPrivate() {
		return netip.Addr{}, 0
	}
	return host, shared
}

// In reports whether an address, or the IPv4 host that it stands for, is in a network.
func In(network netip.Prefix, a netip.Addr) bool {
	if network.Addr().Is4() && a.Is6() {
		a, _ = IPv4(a)
	}
	return network.Contains(a)
}

// Prefix says how many bits of an address make a caller. Zero is the default: 32 for IPv4, and 64 for IPv6, because
// every subscriber has all addresses of a /64.
type Prefix struct{ IPv4, IPv6 int }

// Of returns the network in which an address is counted.
func (p Prefix) Of(a netip.Addr) netip.Prefix {
	if host, _ := IPv4(a); host.IsValid() {
		a = host
	}
	bits := cmp.Or(p.IPv6, 64)
	switch {
	case a.Is4():
		bits = cmp.Or(p.IPv4, 32)
	case nat64.Contains(a) || teredo.Contains(a): // the /64 is the translator's
		bits = 128
	}
	network, _ := a.Prefix(bits)
	return network
}

// Append appends the network in which an address is counted, without a length if it has one address.
func (p Prefix) Append(dst []byte, a netip.Addr) []byte {
	switch network := p.Of(a); {
	case !network.IsValid():
		return append(dst, a.String()...)
	case network.IsSingleIP():
		return network.Addr().AppendTo(dst)
	default:
		return network.AppendTo(dst)
	}
}

// NamesAddress reports whether a header or a descriptor's entry of this name carries the caller's address, as
// X-Real-Ip, client_ip and remote_address do. The value cannot tell: an API key may look like an address.
func NamesAddress(name string) bool {
	for _, end := range [...]string{
		"-ip", "_ip", "clientip", "-ipv6", "remote_address", "remote_addr", "remote-address", "remote-addr", "client-address", "client-addr",
		"forwarded-for", "forwarded_for", "external-address",
	} {
		if hasSuffixFold(name, end) {
			return !isDestinationName(name)
		}
	}
	return strings.EqualFold(name, "ip")
}

// isDestinationName reports whether a name is like dest_ip. If that counted as the caller's address, exempting the
// internal network would exempt every request to it.
func isDestinationName(name string) bool {
	for word := range strings.FieldsFuncSeq(name, func(c rune) bool { return c == '-' || c == '_' || c == '.' }) {
		for _, other := range [...]string{"destination", "dest", "dst", "target", "server", "upstream", "backend", "local"} {
			if strings.EqualFold(word, other) {
				return true
			}
		}
	}
	return false
}

func hasSuffixFold(s, suffix string) bool {
	return len(s) >= len(suffix) && strings.EqualFold(s[len(s)-len(suffix):], suffix)
}
