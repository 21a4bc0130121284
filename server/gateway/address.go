package gateway

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// ParseProxies reads addresses and networks, like 10.0.0.7 and 10.0.0.0/8.
func ParseProxies(texts []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, text := range texts {
		p, err := netip.ParsePrefix(text)
		if a, wrong := netip.ParseAddr(text); wrong == nil {
			a = a.Unmap().WithZone("")
			p, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if err != nil || p.Addr().Is4In6() {
			return nil, fmt.Errorf("%q is neither an address nor a network: want one like 10.0.0.7 or 10.0.0.0/8", text)
		}
		all = append(all, p)
	}
	return all, nil
}

// origin is what the proxies say about who sent a request.
type origin struct {
	client   netip.Addr // zero: they name nobody
	isCaller bool       // client is the caller, and not a proxy that has hidden its own caller
	host     string     // only from Forwarded
}

// visitForwardedHop takes the next address from the right. The gateway adds that of its client at the end of the header. If it
// is one of our proxies, the address before it counts, and so on. Whatever is before the first stranger may be
// invented by the stranger. It reports whether to go on.
func (o *origin) visitForwardedHop(text string, proxies []netip.Prefix) bool {
	a, ok := caller.ParseAddress(text)
	o.isCaller = ok
	if !ok {
		return false
	}
	o.client = a
	return slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(a) })
}

// readOrigin reads the one header that the gateway writes. The other would be the caller's.
func (h *Handler) readOrigin(r *http.Request) origin {
	if h.Forwarded {
		return readForwarded(r.Header["Forwarded"], h.Proxies)
	}
	return readForwardedFor(r.Header["X-Forwarded-For"], h.Proxies)
}

// readForwardedFor reads the lines of X-Forwarded-For.
func readForwardedFor(lines []string, proxies []netip.Prefix) (o origin) {
	for _, line := range slices.Backward(lines) {
		for end := len(line); end >= 0; {
			comma := strings.LastIndexByte(line[:end], ',')
			if !o.visitForwardedHop(strings.TrimSpace(line[comma+1:end]), proxies) {
				return o
			}
			end = comma
		}
	}
	return o
}

// clientAddress returns the caller's address, or else that of the gateway.
func (o *origin) clientAddress(r *http.Request) netip.Addr {
	if o.client.IsValid() {
		return o.client
	}
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	return peer.Addr().Unmap()
}

func hasPort(text string) bool {
	colon := strings.LastIndexByte(text, ':')
	return colon > 0 && (text[colon-1] == ']' || strings.IndexByte(text, ':') == colon)
}
