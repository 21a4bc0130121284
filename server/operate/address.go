package operate

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// ErrAddress is wrapped by the error for a malformed address or network.
var ErrAddress = errors.New("invalid address")

var (
	withPort     = regexp.MustCompile(`^([\d.]+|\[.*\]):\d{1,5}$`)
	likeIPv4     = regexp.MustCompile(`^\d{1,4}(\.\d{1,4}){3}(/[\d.]*)?$|^\d{1,3}(\.\d{1,3}){1,2}/\d+$`)
	likeIPv6     = regexp.MustCompile(`^\[?([[:xdigit:]]{4}(:[[:xdigit:]]+)*)?::[[:xdigit:]:.]*\]?(/\d*)?$|^[[:xdigit:]]{4}(:[[:xdigit:]]{1,4})+/\d+$`)
	wildcardIPv4 = regexp.MustCompile(`^(\d{1,3}(?:\.\d{1,3}){0,2})(?:(?:\.[*xX])+|\.)$`)
	wildcardIPv6 = regexp.MustCompile(`^([[:xdigit:]]{4}(?::[[:xdigit:]]{1,4}){1,6}):?(?::\*)+$`)
	leadingZeros = regexp.MustCompile(`\b0+(\d)`)
)

// parseAddress parses an IP address or network as copied from a log, possibly with a port or an "ip=" prefix. If
// the text does not look like an address, both results are zero.
func parseAddress(typed string) (netip.Prefix, error) {
	text := strings.TrimPrefix(strings.TrimSpace(typed), "ip=")
	if m := withPort.FindStringSubmatch(text); m != nil {
		text = m[1]
	}
	if n := parseNetwork(text); n.IsValid() {
		return n, nil
	}
	if advice := suggestAddressFix(text); advice != "" {
		return netip.Prefix{}, fmt.Errorf("%w %s: %s", ErrAddress, Escape(typed), advice)
	}
	return netip.Prefix{}, nil
}

// parseNetwork parses a key as an IP address or network, as the server does. It returns the zero Prefix for any
// other key.
func parseNetwork(text string) netip.Prefix {
	n, _ := policy.ParseNetwork([]byte(text))
	return n
}

func formatNetwork(n netip.Prefix) string { return string(policy.AppendNetwork(nil, n)) }

// isSubnet reports whether all of inner is in outer.
func isSubnet(inner, outer netip.Prefix) bool {
	return outer.Contains(inner.Addr()) && inner.Bits() >= outer.Bits()
}

// suggestAddressFix returns advice on how to correct a malformed address, or "" if text does not look like an
// address.
func suggestAddressFix(text string) string {
	if m := wildcardIPv4.FindStringSubmatch(text); m != nil && (strings.Count(text, ".") == 3 || strings.HasSuffix(text, "*")) {
		return formatAddressHint(fmt.Sprintf("%s/%d", padIPv4(m[1]), 8+8*strings.Count(m[1], ".")))
	}
	if m := wildcardIPv6.FindStringSubmatch(text); m != nil {
		return formatAddressHint(fmt.Sprintf("%s::/%d", m[1], 16+16*strings.Count(m[1], ":")))
	}
	if i := strings.IndexAny(text, "-,"); i > 0 {
		return suggestRangeOrListFix(strings.TrimSpace(text[:i]), text[i], strings.TrimSpace(text[i+1:]))
	}
	host, length, isNetwork := strings.Cut(text, "/")
	switch a := parseNetwork(host); {
	case !likeIPv4.MatchString(text) && !likeIPv6.MatchString(text):
		return ""
	case a.IsValid():
		usual := 64
		if a.Addr().Is4() {
			usual = 24
		}
		for bits := range 33 {
			if mask, _ := netip.AddrFrom4([4]byte{255, 255, 255, 255}).Prefix(bits); mask.Addr().String() == length {
				return formatAddressHint(fmt.Sprintf("%s/%d", host, bits))
			}
		}
		return fmt.Sprintf("the prefix length must be 0 to %d, as in %s", a.Bits(), netip.PrefixFrom(a.Addr(), usual).Masked())
	case strings.Contains(host, ":"):
		return formatAddressHint(host + "::/" + length)
	case isNetwork:
		text = padIPv4(host) + "/" + length
	}
	return formatAddressHint(leadingZeros.ReplaceAllString(text, "$1"))
}

// suggestRangeOrListFix is like suggestAddressFix, for an address range (a-b) or list (a,b).
func suggestRangeOrListFix(from string, separator byte, to string) string {
	to, _, _ = strings.Cut(to, ",")
	first, last := parseNetwork(from), parseNetwork(to)
	if !last.IsValid() && separator == '-' { // an abbreviated range, such as 198.51.100.1-20
		last = parseNetwork(from[:strings.LastIndexAny(from, ".:")+1] + to)
	}
	if !first.IsValid() || !last.IsValid() {
		return ""
	}
	for bits := first.Bits(); bits >= 0 && separator == '-'; bits-- {
		if n, _ := first.Addr().Prefix(bits); isSubnet(last, n) {
			return "write a network; the smallest that covers this range is " + formatNetwork(n)
		}
	}
	return "give one address or network at a time, such as " + formatNetwork(first)
}

// padIPv4 pads a partial IPv4 address with zero octets.
func padIPv4(start string) string { return start + strings.Repeat(".0", 3-strings.Count(start, ".")) }

func formatAddressHint(text string) string {
	if n := parseNetwork(text); n.IsValid() {
		return "write " + formatNetwork(n)
	}
	return "write an address or network like 203.0.113.9, 198.51.100.0/24 or 2001:db8::/48"
}

// isBareAddress reports whether key is an IP address without a policy prefix. A key such as db:2001:db8::1 is
// ambiguous, because "db" is also a valid IPv6 group. The interpretation that lies in an assigned address range
// wins.
func isBareAddress(key string) bool {
	assigned := func(n netip.Prefix) bool {
		a := n.Addr()
		return a.Is4() || a.As16()[0]>>5 == 1 || a.IsPrivate() || a.IsLinkLocalUnicast()
	}
	_, rest, _ := strings.Cut(key, ":")
	whole, _ := parseAddress(key)
	after, _ := parseAddress(rest)
	return whole.IsValid() && (!after.IsValid() || (assigned(whole) && !assigned(after)))
}
