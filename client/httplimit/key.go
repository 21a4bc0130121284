package httplimit

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
)

// Key says whose a request is. Requests with equal keys share a limit. A request whose key is "" counts for
// the address that it comes from, as with Address().
//
// Any function will do, such as one that takes the user from the request's context. With one that always
// returns the same text, all requests share one limit.
type Key func(*http.Request) string

// Header takes the value of a header field, such as X-Api-Key.
//
// A caller who makes up a new value for each request is never refused. So let the middleware come after
// the check of the value, or limit addresses too, with And.
func Header(name string) Key {
	return func(r *http.Request) string { return notAddress(r.Header.Get(name)) }
}

// Cookie takes the value of a cookie, which a caller can make up just as that of a header field.
func Cookie(name string) Key {
	return func(r *http.Request) string {
		value, _ := caller.Cookie(r.Header["Cookie"], name)
		return notAddress(value)
	}
}

// notAddress is value, unless it looks like a key of Address: nobody is to use up the limit of another's address.
func notAddress(value string) string {
	value = strings.TrimSpace(value)
	host, _, _ := strings.Cut(value, "/")
	if _, ok := policy.ParseNetwork([]byte(host)); ok {
		return ""
	}
	return value
}

// Address takes the client's address. Of an IPv6 address it takes the first 64 bits, because a single
// customer of a provider has all addresses that begin with them. For callers behind NAT64, use Network.
//
// Behind proxies, give their addresses, like "10.0.0.0/8" or "192.0.2.7". Then the client's address is the
// last one in X-Forwarded-For that is not a proxy's. Without proxies that field is ignored, because anybody
// can send it. Address panics if one of them is not an address or range.
func Address(proxies ...string) Key {
	trusted := parseProxies(proxies)
	return func(r *http.Request) string { return addressKey(address(r, trusted)) }
}

// addressKey is the key of Address. Counters and overrides are stored under it, so it must not change.
func addressKey(a netip.Addr) string {
	if a.Is6() {
		network, _ := a.Prefix(64)
		return network.String()
	}
	return a.String()
}

// Network is Address with other prefix lengths, such as 24 for IPv4 and 56 for IPv6. An address of NAT64, 6to4 or
// Teredo counts as the IPv4 address that it stands for. Network panics if a length is out of range.
func Network(ipv4, ipv6 int, proxies ...string) Key {
	if ipv4 < 1 || ipv4 > 32 || ipv6 < 1 || ipv6 > 128 {
		panic(fmt.Sprintf("httplimit: the prefix lengths are %d and %d: want 1 to 32 for IPv4, and 1 to 128 for IPv6", ipv4, ipv6))
	}
	trusted, prefix := parseProxies(proxies), caller.Prefix{IPv4: ipv4, IPv6: ipv6}
	return func(r *http.Request) string { return string(prefix.Append(nil, address(r, trusted))) }
}

func parseProxies(proxies []string) []netip.Prefix {
	trusted := make([]netip.Prefix, len(proxies))
	for i, p := range proxies {
		var err error
		if trusted[i], err = parsePrefix(p); err != nil {
			panic(fmt.Sprintf("httplimit: the proxies %q are neither an address nor a range like 10.0.0.0/8", p))
		}
	}
	return trusted
}

func parsePrefix(s string) (netip.Prefix, error) {
	if a, ok := caller.ParseAddress(s); ok {
		return a.Prefix(a.BitLen())
	}
	return netip.ParsePrefix(s)
}

func address(r *http.Request, proxies []netip.Prefix) netip.Addr {
	client, _ := caller.ParseAddress(r.RemoteAddr) // not valid: a unix socket
	isProxy := func() bool {
		return !client.IsValid() || slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(client) })
	}
	if len(proxies) > 0 {
		hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
		for i := len(hops) - 1; i >= 0 && isProxy(); i-- {
			hop, ok := caller.ParseAddress(strings.TrimSpace(hops[i]))
			if !ok {
				break
			}
			client = hop
		}
	}
	if !client.IsValid() {
		client = netip.IPv4Unspecified()
	}
	return client
}

// Or is k, or the other key for requests whose k is "".
func (k Key) Or(other Key) Key {
	return func(r *http.Request) string { return cmp.Or(k(r), other(r)) }
}

// Combine makes one key of several: requests share a limit if all of their keys are equal.
func Combine(keys ...Key) Key {
	return func(r *http.Request) string {
		var all []byte
		for _, key := range keys {
			// With their lengths, "a" and "bc" are not "ab" and "c".
			part := key.of(r)
			all = strconv.AppendInt(all, int64(len(part)), 10)
			all = append(append(append(all, '='), part...), ' ')
		}
		return strings.TrimSuffix(string(all), " ")
	}
}

// longest is the longest key that is sent as it is, in bytes.
const longest = 256

// of is the key under which the request counts.
func (k Key) of(r *http.Request) string {
	key := k(r)
	switch {
	case key == "":
		return addressKey(address(r, nil))
	case len(key) > longest:
		sum := sha256.Sum256([]byte(key))
		return hex.EncodeToString(sum[:])
	}
	return key
}
