package policy

import (
	"bytes"
	"iter"
	"math/bits"
	"net/netip"
	"unsafe"

	"github.com/stint-dev/stint/engine/caller"
)

// ParseNetwork parses an IP address or a network in CIDR notation. The address may be in brackets, or follow "ip="
// as in the keys of rules. A single address yields a full-length prefix. Host bits and zones are dropped, and
// IPv4-mapped IPv6 addresses are converted to IPv4.
func ParseNetwork(text []byte) (n netip.Prefix, ok bool) {
	text = bytes.TrimPrefix(text, []byte("ip="))
	if !beginsLikeAddress(text) {
		return n, false
	}
	text, length, isNetwork := bytes.Cut(text, []byte("/"))
	if len(text) > 2 && text[0] == '[' && text[len(text)-1] == ']' {
		text = text[1 : len(text)-1]
	}
	if before, _, _ := bytes.Cut(text, []byte("%")); IsInline(before) {
		text = before
	}
	if !looksLikeIPAddress(text) {
		return n, false
	}
	a, err := netip.ParseAddr(unsafe.String(&text[0], len(text))) // safe: an Addr without a zone holds no reference to text
	size := a.BitLen()
	if isNetwork {
		size = parsePrefixLength(length)
	}
	if err != nil || size < 0 {
		return n, false
	}
	if a.Is4In6() {
		a, size = a.Unmap(), size-96
	}
	n = netip.PrefixFrom(a, size).Masked()
	return n, n.IsValid()
}

// beginsLikeAddress reports whether text, up to the first '/' or '%', has only characters that can occur in an IP
// address. This is a fast filter: a policy with overrides tries to parse its keys as addresses, and most keys fail
// here within a few bytes.
func beginsLikeAddress(text []byte) bool {
	for _, c := range text {
		switch {
		case c == '/' || c == '%':
			return true
		case !isHexDigit(c) && c != '.' && c != ':' && c != '[' && c != ']':
			return false
		}
	}
	return true
}

func isHexDigit(c byte) bool { return c-'0' <= 9 || c|0x20-'a' <= 5 }

// looksLikeIPAddress is a cheap filter that keeps ordinary keys away from netip.ParseAddr, whose errors allocate.
func looksLikeIPAddress(text []byte) bool {
	dots, colons := 0, 0
	for _, c := range text {
		switch {
		case c == '.':
			dots++
		case c == ':':
			colons++
		case !isHexDigit(c):
			return false
		}
	}
	return (dots == 3 && (colons == 0 || colons == 6)) || colons == 7 || (colons > 1 && bytes.Contains(text, []byte("::")))
}

// parsePrefixLength reads one to three digits, or returns −1.
func parsePrefixLength(text []byte) (n int) {
	if len(text) < 1 || len(text) > 3 {
		return -1
	}
	for _, c := range text {
		if c-'0' > 9 {
			return -1
		}
		n = 10*n + int(c-'0')
	}
	return n
}

// AppendNetwork appends the canonical form of a network or address, which is the key of its override.
func AppendNetwork(dst []byte, n netip.Prefix) []byte {
	if n.IsSingleIP() {
		return n.Addr().AppendTo(dst)
	}
	return n.AppendTo(dst)
}

// prefixLengths is a bit set of network prefix lengths: two words for IPv6, then one for IPv4. Single addresses
// (/128 and /32) have no bit.
type prefixLengths [3]uint64

// addressFamilyOffset returns the index in prefixLengths of the bit for /0 in n's address family.
func addressFamilyOffset(n netip.Prefix) int {
	if n.Addr().Is4() {
		return 128
	}
	return 0
}

func (l *prefixLengths) add(n netip.Prefix) {
	i := addressFamilyOffset(n) + n.Bits()
	l[i/64] |= 1 << (i % 64)
}

// highestSetBitBelow returns the highest bit under i that is set, or −1.
func (l *prefixLengths) highestSetBitBelow(i int) int {
	for w, mask := i/64, uint64(1)<<(i%64)-1; w >= 0; w, mask = w-1, ^uint64(0) {
		if set := l[w] & mask; set != 0 {
			return 64*w + bits.Len64(set) - 1
		}
	}
	return -1
}

// Networks yields n and the enclosing networks that may have an override under the policy, longest prefix first. If
// n is an IPv6 address that embeds an IPv4 host, as with NAT64, the host's IPv4 networks come before the IPv6
// prefixes that all such addresses share.
func (p *Policy) Networks(n netip.Prefix) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		host, shared := caller.IPv4(n.Addr())
		if !host.IsValid() || !n.IsSingleIP() {
			p.yieldEnclosingNetworks(n, 0, n.Bits(), yield)
			return
		}
		_ = p.yieldEnclosingNetworks(n, shared+1, 128, yield) && p.yieldEnclosingNetworks(netip.PrefixFrom(host, 32), 0, 32, yield) && p.yieldEnclosingNetworks(n, 0, shared, yield)
	}
}

// yieldEnclosingNetworks yields n and the enclosing networks that may have an override, limited to prefix lengths
// from minBits to maxBits. It returns false if yield does.
func (p *Policy) yieldEnclosingNetworks(n netip.Prefix, minBits, maxBits int, yield func(netip.Prefix) bool) bool {
	for first, i := addressFamilyOffset(n), addressFamilyOffset(n)+n.Bits(); i >= first+minBits; i = p.lengths.highestSetBitBelow(i) {
		if i-first <= maxBits && !yield(netip.PrefixFrom(n.Addr(), i-first).Masked()) {
			return false
		}
	}
	return true
}

// MarkNetwork records that the named policy may have overrides for networks with n's prefix length, and reports
// whether the policy changed. Call Mark first.
func (s *Set) MarkNetwork(name string, n netip.Prefix) bool {
	old := s.byName[name]
	if old.generation() == 0 || n.IsSingleIP() {
		return false
	}
	p := old.Policy
	p.lengths.add(n)
	if p == old.Policy {
		return false
	}
	s.put(p)
	return true
}

// HasNetworks reports whether Set.MarkNetwork has already recorded n's prefix length. It is always true for a
// single address.
func (p *Policy) HasNetworks(n netip.Prefix) bool {
	with := p.lengths
	if !n.IsSingleIP() {
		with.add(n)
	}
	return with == p.lengths
}

// SharedNetwork returns the address or network that an override on key covers. It returns an invalid Prefix if the
// override covers only that one key. This is the case if key is not an address or network, or if it is a rule's
// per-address key: "ip=" followed by an IPv4 address or an IPv6 /64.
func SharedNetwork(key []byte) netip.Prefix {
	n, _ := ParseNetwork(key)
	if counted := (n.Addr().Is4() && n.IsSingleIP()) || n.Bits() == 64; counted && string(key) == "ip="+string(AppendNetwork(nil, n)) {
		return netip.Prefix{}
	}
	return n
}
