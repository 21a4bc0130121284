package httpapi

import "net/netip"

// warnOfUntrustedProxy is called for a private client that has forwarded a public address. It warns if a rule counts
// by the client's address, or names it in an exclusion.
func (h *Handler) warnOfUntrustedProxy(client netip.Addr, matches []Match) {
	for i := range matches {
		m := &matches[i]
		lostExclusion := !m.Excluded && m.Rule.Selector.NamesInExclusion(client)
		if m.byAddress || lostExclusion {
			h.Asker.Wiring.WarnOfUntrustedProxy(h.Log, m.Rule.Name, client)
			return
		}
	}
}
