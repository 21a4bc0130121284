// Package caller canonicalizes IP addresses and credentials, so that a caller of an HTTP service gets the same key
// however they are written. It is used by rules, the Envoy service, network overrides and the Go middleware.
//
// Applications should not import it.
package caller

import (
	"cmp"
	"net/netip"
	"strings"
)

// ParseAddress parses an IP address with an optional port. It drops the IPv6 zone, and converts an IPv4-mapped IPv6
// address to IPv4.
func ParseAddress(text string) (a netip.Addr, ok bool) {
	// A failed netip parse allocates an error, so detect the port first instead of trying both parsers.
	if colon := strings.LastIndexByte(text, ':'); colon > 0 && (text[colon-1] == ']' || strings.IndexByte(text, ':') == colon) {
		addrPort, _ := netip.ParseAddrPort(text)
		a = addrPort.Addr()
	} else if text != "" {
		a, _ = netip.ParseAddr(strings.Trim(text, "[]"))
	}
	return a.Unmap().WithZone(""), a.IsValid()
}

// sharedAddressSpace is the address range of carrier-grade NAT (RFC 6598), which some clouds use for their load
// balancers.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsInternal reports whether a is in a network in which a load balancer is likely, and a caller from the internet
// impossible.
func IsInternal(a netip.Addr) bool {
	return a.IsPrivate() || a.IsLoopback() || a.IsLinkLocalUnicast() || sharedAddressSpace.Contains(a)
}

// IPv6 ranges whose addresses embed an IPv4 address.
var (
	nat64     = netip.MustParsePrefix("64:ff9b::/32") // covers the well-known prefix (RFC 6052) and the local-use prefixes (RFC 8215)
	sixToFour = netip.MustParsePrefix("2002::/16")    // RFC 3056
	teredo    = netip.MustParsePrefix("2001::/32")    // RFC 4380
)

// IPv4 returns the public IPv4 address embedded in a NAT64, 6to4 or Teredo address, or the zero Addr. shared is the
// number of bits that precede the embedded address: a prefix of that length or shorter does not identify the host.
//
// An embedded private address is not returned. It belongs to another network, and must not get the exemptions of
// the local host with the same address.
func IPv4(a netip.Addr) (host netip.Addr, shared int) {
	switch b := a.As16(); {
	case sixToFour.Contains(a):
		host, shared = netip.AddrFrom4([4]byte(b[2:])), 16
	case teredo.Contains(a):
		host, shared = netip.AddrFrom4([4]byte{^b[12], ^b[13], ^b[14], ^b[15]}), 96
	case nat64.Contains(a) && [4]byte(b[8:]) == [4]byte{}: // a /96 prefix; shorter ones embed the address at other offsets
		host, shared = netip.AddrFrom4([4]byte(b[12:])), 96
	}
	if !host.IsGlobalUnicast() || host.IsPrivate() {
		return netip.Addr{}, 0
	}
	return host, shared
}

// In reports whether network contains a, or the public IPv4 address embedded in a.
func In(network netip.Prefix, a netip.Addr) bool {
	if network.Addr().Is4() && a.Is6() {
		a, _ = IPv4(a)
	}
	return network.Contains(a)
}

// Prefix holds the prefix lengths by which addresses are grouped into one caller. Zero selects the default: 32 for
// IPv4, and 64 for IPv6, because every subscriber controls a whole /64.
type Prefix struct{ IPv4, IPv6 int }

// Of returns the network whose addresses count as the same caller as a.
func (p Prefix) Of(a netip.Addr) netip.Prefix {
	if host, _ := IPv4(a); host.IsValid() {
		a = host
	}
	bits := cmp.Or(p.IPv6, 64)
	switch {
	case a.Is4():
		bits = cmp.Or(p.IPv4, 32)
	case nat64.Contains(a) || teredo.Contains(a): // the /64 identifies the translator, not the caller
		bits = 128
	}
	network, _ := a.Prefix(bits)
	return network
}

// Append appends p.Of(a) in CIDR notation, or as a plain address if the network is a single IP.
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

// NamesAddress reports whether a header or Envoy descriptor entry with this name carries the caller's IP address,
// as X-Real-Ip, client_ip and remote_address do. It goes by the name because an API key may look like an address.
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

// ListsHops reports whether a header is X-Forwarded-For or a proxy's copy of it, in which the caller writes the first
// element and each hop adds one. Other names with that ending, such as X-Vercel-Forwarded-For, hold one address.
func ListsHops(name string) bool {
	if !hasSuffixFold(name, "forwarded-for") {
		return false
	}
	isCopy := hasSuffixFold(name, "original-forwarded-for") || isDestinationName(name)
	return isCopy || strings.EqualFold(name, "X-Forwarded-For")
}

// isDestinationName reports whether name refers to a request's destination, as dest_ip does. If the destination
// counted as the caller's address, exempting the internal network would exempt every request sent to that network.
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

// hasSuffixFold reports whether s ends in suffix, ignoring case. suffix must be ASCII and not empty.
func hasSuffixFold(s, suffix string) bool {
	mayMatch := len(s) >= len(suffix) && s[len(s)-1]|0x20 == suffix[len(suffix)-1]|0x20
	return mayMatch && strings.EqualFold(s[len(s)-len(suffix):], suffix)
}
