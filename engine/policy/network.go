package policy

import (
	"bytes"
	"iter"
	"math/bits"
	"net/netip"
	"unsafe"

	"github.com/stint-dev/stint/engine/caller"
)

// ParseNetwork reads an IP address or a network in CIDR notation, also in brackets or after "ip=" as in the
// keys of rules. An address is the network of its full length. Host bits and zones are dropped, and IPv4
// mapped into IPv6 is IPv4.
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
	a, err := netip.ParseAddr(unsafe.String(&text[0], len(text))) // without a zone, a keeps nothing of the text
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

// beginsLikeAddress reports whether text has only the characters of an address before its zone or prefix length. Each key of
// a policy with overrides is parsed, and most fail here within a few bytes.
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

// looksLikeIPAddress spares ordinary keys the error of netip.ParseAddr, which allocates.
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

// AppendNetwork appends the spelling under which the override of a network or an address is stored.
func AppendNetwork(dst []byte, n netip.Prefix) []byte {
	if n.IsSingleIP() {
		return n.Addr().AppendTo(dst)
	}
	return n.AppendTo(dst)
}

// prefixLengths is a set with a bit for each length that a network of several addresses can have: two words
// for IPv6, then one for IPv4.
type prefixLengths [3]uint64

// addressFamilyOffset is the bit for length 0 in the address family of n.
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

// Networks yields n and the networks around it that may have an override under the policy, longest prefix
// first. If n is an address that stands for an IPv4 host, as behind NAT64, the host's networks come before those that
// all such addresses share.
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

// yieldEnclosingNetworks yields those of Networks that have from least to most bits. It returns false if yield does.
func (p *Policy) yieldEnclosingNetworks(n netip.Prefix, minBits, maxBits int, yield func(netip.Prefix) bool) bool {
	for first, i := addressFamilyOffset(n), addressFamilyOffset(n)+n.Bits(); i >= first+minBits; i = p.lengths.highestSetBitBelow(i) {
		if i-first <= maxBits && !yield(netip.PrefixFrom(n.Addr(), i-first).Masked()) {
			return false
		}
	}
	return true
}

// MarkNetwork records that a policy, which Mark has marked, may have overrides for networks of the size of n.
// It reports whether that is new.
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

// HasNetworks reports whether MarkNetwork has nothing to add for n.
func (p *Policy) HasNetworks(n netip.Prefix) bool {
	with := p.lengths
	if !n.IsSingleIP() {
		with.add(n)
	}
	return with == p.lengths
}

// SharedNetwork returns the address or network for whose callers an override of this key holds. It is invalid if the
// override is for the key alone, as is that of what a rule counts by: ip= with an IPv4 address or an IPv6 /64.
func SharedNetwork(key []byte) netip.Prefix {
	n, _ := ParseNetwork(key)
	if counted := (n.Addr().Is4() && n.IsSingleIP()) || n.Bits() == 64; counted && string(key) == "ip="+string(AppendNetwork(nil, n)) {
		return netip.Prefix{}
	}
	return n
}
