package httplimit

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
)

// Key returns the rate limit key of a request. Requests with equal keys share a limit. If the key is "", the
// request is counted under its peer's address, as with Address(). Behind a proxy, add Or(Address(proxies...)).
//
// Any function will do, such as one that takes the user from the request's context. If it returns a constant, all
// requests share one limit.
//
// Pass this package's Keys to the middleware directly, without wrapping them. When your own function calls a Key
// from Header or Address, the result is not canonicalized, so one caller can have several keys.
type Key func(*http.Request) string

// Header returns a Key that uses the value of a header field, such as X-Api-Key. An authentication scheme is
// case-insensitive, so "bearer t" counts as "Bearer t". If the field has a name like X-Real-Ip or CF-Connecting-IP,
// its value is treated as an IP address, as in Address. Your proxy must set such a field. For X-Forwarded-For, use
// Address instead: a caller can prepend to that list, and each spelling of the list would get a new counter.
//
// A caller who makes up a new value for each request is never denied. So authenticate the value before this
// middleware runs, or use And to add a limit per address.
func Header(name string) Key {
	namesAddress := caller.NamesAddress(name)
	in := keyInputs{keyFields: []string{http.CanonicalHeaderKey(name)}}
	if namesAddress {
		in = keyInputs{addressFields: []string{name}}
	} else if isSentInPreflights(name) {
		in = keyInputs{}
	}
	return keyFormsFunc(func(r *http.Request) keyForms {
		value := strings.TrimSpace(r.Header.Get(name))
		s := identicalKeyForms(emptyIfAddress(value))
		if namesAddress {
			if a, ok := caller.ParseAddress(value); ok {
				return keyForms{key: addressKeyForms(a, r).key, legacy: s.legacy, shared: s.legacy == ""}
			}
		}
		var buf [maxKeyLen]byte
		if key := (caller.Prefix{}).AppendValue(buf[:0], name, s.key); string(key) != s.key {
			s.key = string(key)
		}
		return s
	}).asKey(in)
}

// Cookie returns a Key that uses the value of a cookie. If the cookie is repeated, that is the value that
// http.Request.Cookie returns. As with Header, a caller can make up values.
func Cookie(name string) Key {
	return func(r *http.Request) string {
		value, count := "", 0
		for got, sent := range caller.Cookies(r.Header["Cookie"]) {
			if got != name {
				continue
			}
			if count == 0 {
				value, _ = caller.Unquote(sent)
			}
			count++
		}
		if count > 1 { // net/http skips an invalid value, so the handler may read a later one
			if c, err := r.Cookie(name); err == nil {
				value = c.Value
			}
		}
		return emptyIfAddress(value)
	}
}

// emptyIfAddress returns the trimmed value, or "" if it looks like an IP address or network. That stops a caller
// from using up the limit of someone else's address.
func emptyIfAddress(value string) string {
	value = strings.TrimSpace(value)
	host, _, _ := strings.Cut(value, "/")
	if _, ok := policy.ParseNetwork([]byte(host)); ok {
		return ""
	}
	return value
}

// Address returns a Key that uses the client's IP address. For IPv6 it uses the first 64 bits, because a provider
// assigns that whole prefix to a single customer. An address of NAT64, 6to4 or Teredo counts as the IPv4 address
// that it stands for.
//
// Behind proxies, give their addresses, like "10.0.0.0/8" or "192.0.2.7". Then the client's address is the last one
// in X-Forwarded-For that is not a proxy's. Without proxies that field is ignored, because anybody can send it.
// Address panics if a proxy is not an address or range.
func Address(proxies ...string) Key {
	trusted := parseProxies(proxies)
	return keyFormsFunc(func(r *http.Request) keyForms { return addressKeyForms(addressBehindProxies(r, trusted), r) }).asKey(keyInputs{proxies: trusted})
}

// addressKeyForms returns the canonical and legacy keys of an address. Earlier releases counted every IPv6 address
// by its /64.
func addressKeyForms(a netip.Addr, r *http.Request) keyForms {
	if !a.Is6() {
		return identicalKeyForms(formatAddress(orUnspecified(a), r))
	}
	network, _ := a.Prefix(64)
	s := identicalKeyForms(network.String())
	if (caller.Prefix{}).Of(a) != network {
		host, common := caller.IPv4(a)
		s.key, s.shared = string(caller.Prefix{}.Append(nil, a)), !host.IsValid() || common >= 64
	}
	return s
}

// Network is Address with other prefix lengths, such as 24 for IPv4 and 56 for IPv6. It panics if a length is out of range.
func Network(ipv4, ipv6 int, proxies ...string) Key {
	if ipv4 < 1 || ipv4 > 32 || ipv6 < 1 || ipv6 > 128 {
		panic(fmt.Sprintf("httplimit: the prefix lengths are %d and %d: want 1 to 32 for IPv4, and 1 to 128 for IPv6", ipv4, ipv6))
	}
	trusted, prefix := parseProxies(proxies), caller.Prefix{IPv4: ipv4, IPv6: ipv6}
	return keyFormsFunc(func(r *http.Request) keyForms {
		return identicalKeyForms(string(prefix.Append(nil, orUnspecified(addressBehindProxies(r, trusted)))))
	}).asKey(keyInputs{proxies: trusted})
}

// Or returns a Key that uses k, and falls back to other if k returns "".
func (k Key) Or(other Key) Key {
	first, second := k.unwrap(), other.unwrap()
	return keyFormsFunc(func(r *http.Request) keyForms {
		s := first.keyFormsFunc(r)
		if s.key == "" || s.legacy == "" {
			s = s.fillEmptyFrom(second.keyFormsFunc(r))
		}
		return s
	}).asKey(first.inputs.merge(second.inputs))
}

// Combine makes one key of several: requests share a limit if all of their keys are equal. An empty key is replaced
// by the peer's address, which may belong to a proxy. To use the client's address instead, add
// Or(Address(proxies...)) to that key.
func Combine(keys ...Key) Key {
	parts := make([]keyFormsFunc, len(keys))
	var in keyInputs
	for i, k := range keys {
		part := k.unwrap()
		parts[i], in = part.keyFormsFunc, in.merge(part.inputs)
	}
	namesClient := len(in.proxies) > 0 || len(in.addressFields) > 0
	return keyFormsFunc(func(r *http.Request) keyForms {
		var key, legacy []byte // legacy stays nil as long as it equals key
		shared, isPeerAddress := false, false
		for _, part := range parts {
			s := part.keysForRequest(r)
			if legacy != nil {
				legacy = appendKeyPart(legacy, s.legacy)
			} else if s.legacy != s.key {
				legacy = appendKeyPart(slices.Clone(key), s.legacy)
			}
			key, shared = appendKeyPart(key, s.key), shared || s.shared
			isPeerAddress = isPeerAddress || (s.isPeerAddress && !namesClient)
		}
		s := keyForms{key: string(key), shared: shared, isPeerAddress: isPeerAddress}
		s.legacy = s.key
		if legacy != nil {
			s.legacy = string(legacy)
		}
		return s
	}).asKey(in)
}

// appendKeyPart appends part with a length prefix, so that the parts "a", "bc" and "ab", "c" give different keys.
func appendKeyPart(all []byte, part string) []byte {
	if len(all) > 0 {
		all = append(all, ' ')
	}
	all = strconv.AppendInt(all, int64(len(part)), 10)
	return append(append(all, '='), part...)
}
