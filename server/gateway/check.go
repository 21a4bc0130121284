package gateway

import (
	"cmp"
	"net/http"
	"sync"

	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/rulestats"
)

// checkScratch is the memory of one check.
type checkScratch struct {
	originalRequest
	matches []Match
	limits  []ask.Limit
	owners  []*Match // of limits
}

var checkScratchPool = sync.Pool{New: func() any { return new(checkScratch) }}

// reset lets go of the request and the rules.
func (c *checkScratch) reset() {
	c.Reset()
	c.body = nil
	clear(c.matches)
	c.keyBuf = c.keyBuf[:0]
	c.matches = c.matches[:0]
	c.limits = c.limits[:0]
	c.owners = c.owners[:0]
}

// serveGatewayCheck answers whether the request that a gateway asks about is within all limits whose rules it matches.
// below is the rest of the path after /check, if that describes the request. With forbid, a refusal has
// status 403 instead of 429 and the whole answer is in header fields, for nginx.
//
// The query of the URL sets no options, because gateways pass on the one that their caller chose.
func (h *Handler) serveGatewayCheck(w http.ResponseWriter, r *http.Request, subpath string, use403 bool) {
	if missing, unknown := h.Rules.Missing(); unknown != "" {
		h.serveWithoutRules(w, r, unknown)
		return
	} else if missing {
		reject(w, http.StatusNotFound, "There are no rules: start the server with --rules FILE, or give them with stint apply.")
		return
	}
	c := checkScratchPool.Get().(*checkScratch)
	defer checkScratchPool.Put(c)
	defer c.reset()
	if m := h.collectLimits(c, r, subpath); m != nil {
		if use403 {
			w.Header().Set("X-Error-Status", "403")
		}
		reject(w, http.StatusForbidden, m.denialDetail())
		return
	}
	if len(c.limits) == 0 {
		return // 200
	}
	d, ok, cause := h.Asker.Enforce(c.limits)
	h.Asker.Audit(h.Log, c.limits, &d)
	for i, m := range c.owners {
		result := rulestats.Undecided
		if i < len(d.Limits) { // a check that has failed may have none
			d.Limits[i].Name = m.Name
			result = rulestats.ResultOf(&d.Limits[i])
		}
		m.Rule.Origin.CountDecision(result)
	}
	h.Asker.Errors.Request(h.Log, cause, "http", r.RemoteAddr)
	h.writeDecision(w, &d, use403 && ok && d.Mode() != "closed") // an outage is nobody's fault, so it stays 503
}

// serveWithoutRules answers by the failure mode. The reason is for the log, because gateways show the body to their callers.
func (h *Handler) serveWithoutRules(w http.ResponseWriter, r *http.Request, reason string) {
	d, _, cause := h.Asker.WithoutRules(reason)
	h.Asker.Errors.Request(h.Log, cause, "http", r.RemoteAddr)
	h.setDecisionHeaders(w.Header(), &d, new(response))
	if !d.Allowed {
		reject(w, http.StatusServiceUnavailable, "The rate limiter does not know its rules yet. Try again in a second.")
	}
}

// collectLimits finds the limits of a request and counts its rules. It returns the first rule that refuses it, or nil.
func (h *Handler) collectLimits(c *checkScratch, r *http.Request, subpath string) (denying *Match) {
	h.readOriginalRequest(&c.originalRequest, r, subpath)
	c.matches = c.appendMatches(c.matches, h.Rules.Rules())
	for i := range c.matches {
		m := &c.matches[i]
		if !m.Excluded {
			m.Rule.Origin.Count()
		}
		switch {
		case m.Limit.Policy != nil:
			c.limits = append(c.limits, m.Limit)
			c.owners = append(c.owners, m)
		case m.Refuses():
			m.Rule.Origin.CountDecision(rulestats.Denied)
			denying = cmp.Or(denying, m)
		case m.lacksRequiredKey():
			m.Rule.Origin.CountDecision(rulestats.Shadow)
		}
	}
	return denying
}

// denialDetail tells a caller why the rule refuses.
func (m *Match) denialDetail() string {
	switch part := m.Missing.String(); {
	case !m.Ambiguous:
		return "This request has no " + part + ", which its limit is counted by."
	case m.Missing.From == "query":
		return "This request's " + part + ", which its limit is counted by, is ambiguous: send it once, under exactly that name, between & and &, without NUL, and with ; and # percent-encoded."
	default:
		return "This request's " + part + ", which its limit is counted by, is ambiguous: send a path without dot segments and NUL."
	}
}
