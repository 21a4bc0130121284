package httpapi

import (
	"net/http"
	"slices"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/rules"
)

// forwardedHeader is a header in which a gateway passes on a part of its caller's request.
type forwardedHeader struct {
	name    string
	fact    httpmatch.Facts
	parts   []string // the key parts that are read from this header
	missing check.WiringCause
}

var forwarded = [...]forwardedHeader{
	{"X-Forwarded-For", httpmatch.Client, []string{"ip"}, check.WiringNoForwardedFor},
	{"X-Forwarded-Uri", httpmatch.URI, []string{"path", "query"}, check.WiringNoForwardedURI},
	{"X-Forwarded-Method", httpmatch.Method, []string{"method"}, check.WiringNoForwardedMethod},
	{"X-Forwarded-Host", httpmatch.Host, []string{"host"}, check.WiringNoForwardedHost},
}

// detectCheckMisconfig reports missing rules, and each missing forwarded header that a rule needs.
func (h *Handler) detectCheckMisconfig(r *http.Request, headers []forwardedHeader) {
	if missing, unknown := h.Rules.Missing(); missing {
		if unknown == "" {
			h.reportMisconfig(r, check.WiringNoRules)
		}
		return
	}
	var o origin
	if h.Forwarded {
		o = h.readOrigin(r)
	}
	all := h.Rules.Rules()
	for i := range headers {
		header := &headers[i]
		name, present := header.name, firstOrEmpty(r.Header[header.name]) != ""
		switch {
		case h.Forwarded && header.fact == httpmatch.Client:
			name, present = "Forwarded: for=", o.client.IsValid()
		case h.Forwarded && header.fact == httpmatch.Host:
			name, present = "Forwarded: host=", o.host != ""
		}
		for j := 0; !present && j < len(all); j++ {
			if header.neededBy(&all[j]) {
				h.reportMisconfig(r, header.missing, "header", name, "rule", all[j].Name)
				break
			}
		}
	}
}

// neededBy reports whether the rule uses the header's value to match or exclude requests, or in its key.
func (f *forwardedHeader) neededBy(r *rules.Request) bool {
	return r.Selector.Needs()&f.fact != 0 || slices.ContainsFunc(r.Key, func(p rules.Part) bool { return slices.Contains(f.parts, p.From) })
}
