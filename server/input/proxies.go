package input

import (
	"fmt"
	"net/netip"
)

// ParseProxies reads addresses and networks, like 10.0.0.7 and 10.0.0.0/8.
func ParseProxies(texts []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, text := range texts {
		p, err := netip.ParsePrefix(text)
		if a, addrErr := netip.ParseAddr(text); addrErr == nil {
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
