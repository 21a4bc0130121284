package httplimit

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// keyInputs is what the keys of this package read from a request.
type keyInputs struct {
	proxies       []netip.Prefix // of the first Address or Network that has any
	addressFields []string       // of Header, with names like X-Real-Ip
	keyFields     []string       // of Header, with other names, in canonical form
}

func (in keyInputs) merge(other keyInputs) keyInputs {
	if len(in.proxies) == 0 {
		in.proxies = other.proxies
	}
	return keyInputs{in.proxies, slices.Concat(in.addressFields, other.addressFields), slices.Concat(in.keyFields, other.keyFields)}
}

// clientAddress is where a request comes from. It is for blocks, marks and warnings, and never makes a key.
type clientAddress struct {
	addr      netip.Addr // not valid for a Unix socket
	peer      netip.Addr
	untrusted string // a field like X-Real-Ip in which a public peer has named an address, or ""
}

// resolveClientAddress returns the client's address: by the proxies if there are any, else by a field like X-Real-Ip from a peer that
// is not public, and otherwise the peer's.
func (in *keyInputs) resolveClientAddress(r *http.Request) clientAddress {
	peer := addressBehindProxies(r, nil)
	from := clientAddress{addr: peer, peer: peer}
	if len(in.proxies) > 0 {
		from.addr = addressBehindProxies(r, in.proxies)
	}
	for _, name := range in.addressFields {
		named, ok := caller.ParseAddress(strings.TrimSpace(r.Header.Get(name)))
		if !ok {
			continue
		}
		if !isProxy(peer, in.proxies) && !isInternal(peer) {
			from.untrusted = name
		} else if len(in.proxies) == 0 {
			from.addr = named
		}
		break
	}
	return from
}

// isProxy reports whether an address is one of the proxies, or stands for a Unix socket.
func isProxy(a netip.Addr, proxies []netip.Prefix) bool {
	return !a.IsValid() || slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(a) })
}

// addressBehindProxies returns the last address on the request's way that is not a proxy's. It is not valid if there is none.
func addressBehindProxies(r *http.Request, proxies []netip.Prefix) netip.Addr {
	client, _ := caller.ParseAddress(r.RemoteAddr) // not valid: a Unix socket
	if len(proxies) == 0 {
		return client
	}
	hops := strings.Join(r.Header["X-Forwarded-For"], ",")
	for isProxy(client, proxies) {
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
	var buf [len("ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff")]byte
	text := a.AppendTo(buf[:0])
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
