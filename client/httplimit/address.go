package httplimit

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// source is where a key of this package finds the client's address.
type source struct {
	header  string // a field like X-Real-Ip, or else
	proxies []netip.Prefix
}

// clientAddress is where a request comes from.
type clientAddress struct {
	addr   netip.Addr // not valid for a Unix socket
	header string     // the field like X-Real-Ip that has named it, or ""
}

// locate returns the client's address by the first source that has one for the request, and otherwise the peer's.
func locate(r *http.Request, sources []source) clientAddress {
	for _, s := range sources {
		if s.header == "" {
			return clientAddress{addr: behindProxies(r, s.proxies)}
		}
		if a, ok := caller.ParseAddress(strings.TrimSpace(r.Header.Get(s.header))); ok {
			return clientAddress{a, s.header}
		}
	}
	return clientAddress{addr: behindProxies(r, nil)}
}

// behindProxies returns the last address on the request's way that is not a proxy's. It is not valid if there is none.
func behindProxies(r *http.Request, proxies []netip.Prefix) netip.Addr {
	client, _ := caller.ParseAddress(r.RemoteAddr) // not valid: a Unix socket
	if len(proxies) == 0 {
		return client
	}
	isProxy := func(a netip.Addr) bool {
		return !a.IsValid() || slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	hops := strings.Join(r.Header["X-Forwarded-For"], ",")
	for isProxy(client) {
		comma := strings.LastIndexByte(hops, ',')
		hop, ok := caller.ParseAddress(strings.TrimSpace(hops[comma+1:]))
		if !ok {
			break
		}
		client, hops = hop, hops[:max(comma, 0)]
	}
	return client
}

// orUnspecified returns the address under which a request counts. All those without one share 0.0.0.0.
func orUnspecified(a netip.Addr) netip.Addr {
	if !a.IsValid() {
		return netip.IPv4Unspecified()
	}
	return a
}

// formatAddress is a.String, or "" if a is not valid. It does not allocate if the request's RemoteAddr has that text.
func formatAddress(a netip.Addr, r *http.Request) string {
	var room [len("ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff")]byte
	text := a.AppendTo(room[:0])
	peer := strings.TrimPrefix(r.RemoteAddr, "[")
	if len(text) <= len(peer) && peer[:len(text)] == string(text) {
		return peer[:len(text)]
	}
	return string(text)
}

func parseProxies(proxies []string) []netip.Prefix {
	trusted := make([]netip.Prefix, len(proxies))
	for i, p := range proxies {
		var err error
		trusted[i], err = parsePrefix(p)
		if err != nil {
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
