package gateway

import (
	"net/http"

	"github.com/stint-dev/stint/server/ask"
)

// check answers whether the request that a gateway asks about is within all limits whose rules it matches.
// below is the rest of the path after /check, if that describes the request. With forbid, a refusal has
// status 403 instead of 429 and the whole answer is in header fields, for nginx.
//
// The query of the URL is ignored, because gateways pass on the one that their caller chose.
func (h *Handler) check(w http.ResponseWriter, r *http.Request, below string, forbid bool) {
	if h.Rules == nil {
		refuse(w, http.StatusNotFound, "There are no rules: start the server with --rules FILE.")
		return
	}
	matches := AppendMatches(make([]Match, 0, 4), h.Rules.Rules(), r, below, h.Proxies)
	for i := range matches {
		matches[i].Rule.Origin.Count()
	}
	limits, names := make([]ask.Limit, 0, 4), make([]string, 0, 4)
	for i := range matches {
		switch m := &matches[i]; {
		case m.Refuses():
			if forbid {
				w.Header().Set("X-Error-Status", "403")
			}
			refuse(w, http.StatusForbidden, "This request has no "+m.Missing.String()+", which its limit is counted by.")
			return
		case m.Limit.Policy != nil:
			limits, names = append(limits, m.Limit), append(names, m.Rule.Name)
		}
	}
	if len(limits) == 0 {
		return // 200
	}
	d, ok, cause := h.Asker.Enforce(limits)
	h.Asker.Audit(h.Log, limits, &d)
	for i := range d.Limits {
		d.Limits[i].Name = names[i]
	}
	h.logUndecided(cause)
	h.answer(w, &d, forbid && ok && d.Mode() != "closed") // an outage is nobody's fault, so it stays 503
}
