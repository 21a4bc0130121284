package gateway

import (
	"net/http"
	"net/netip"
	"slices"
)

// privateNetworks are the networks in which a load balancer is likely, and a caller from the internet impossible.
var privateNetworks = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"),
	netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("100.64.0.0/10"), // carrier-grade NAT, which some clouds use for their load balancers
	netip.MustParsePrefix("127.0.0.0/8"),
	netip.MustParsePrefix("169.254.0.0/16"),
	netip.MustParsePrefix("fc00::/7"),
	netip.MustParsePrefix("fe80::/10"),
	netip.MustParsePrefix("::1/128"),
}

// detectUntrustedProxy warns if a rule counts a request by a private address, and trusting the private networks
// would reveal a public one.
func (h *Handler) detectUntrustedProxy(r *http.Request, client netip.Addr, matches []Match) {
	i := slices.IndexFunc(matches, func(m Match) bool { return m.byAddress })
	if i < 0 || !isInNetworks(client, privateNetworks) {
		return
	}
	var buf [64]netip.Prefix // avoids an allocation unless the list of proxies is very long
	proxies := append(append(buf[:0], privateNetworks...), h.Proxies...)
	behind := h.readOriginBehind(r, proxies)
	if behind.isCaller && !isInNetworks(behind.client, proxies) {
		h.Asker.Wiring.WarnOfUntrustedProxy(h.Log, matches[i].Rule.Name, client)
	}
}
