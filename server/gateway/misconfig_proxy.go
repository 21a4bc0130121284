package gateway

import (
	"net/http"
	"net/netip"

	"github.com/stint-dev/stint/engine/caller"
)

// detectUntrustedProxy warns if the client is a private address that has forwarded a public one, and a rule counts
// by that address or names it in an exclusion.
func (h *Handler) detectUntrustedProxy(r *http.Request, client netip.Addr, matches []Match) {
	if !caller.IsInternal(client) {
		return
	}
	for i := range matches {
		m := &matches[i]
		lostExclusion := !m.Excluded && m.Rule.Selector.NamesInExclusion(client)
		if !m.byAddress && !lostExclusion {
			continue
		}
		if h.readOrigin(r).forwardsPublic {
			h.Asker.Wiring.WarnOfUntrustedProxy(h.Log, m.Rule.Name, client)
		}
		return
	}
}
