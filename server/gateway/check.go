package gateway

import (
	"cmp"
	"net/http"
	"sync"

	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/rulestats"
)

// checking is the memory of one check.
type checking struct {
	request
	matches []Match
	limits  []ask.Limit
	owners  []*Match // of limits
}

var checkings = sync.Pool{New: func() any { return new(checking) }}

// reset lets go of the request and the rules.
func (c *checking) reset() {
	c.Reset()
	c.body = nil
	clear(c.matches)
	c.keys = c.keys[:0]
	c.matches = c.matches[:0]
	c.limits = c.limits[:0]
	c.owners = c.owners[:0]
}

// serveGatewayCheck answers whether the request that a gateway asks about is within all limits whose rules it matches.
// below is the rest of the path after /check, if that describes the request. With forbid, a refusal has
// status 403 instead of 429 and the whole answer is in header fields, for nginx.
//
// The query of the URL sets no options, because gateways pass on the one that their caller chose.
func (h *Handler) serveGatewayCheck(w http.ResponseWriter, r *http.Request, below string, forbid bool) {
	if missing, unknown := h.Rules.Missing(); unknown != "" {
		h.withoutRules(w, r, unknown)
		return
	} else if missing {
		refuse(w, http.StatusNotFound, "There are no rules: start the server with --rules FILE, or give them with stint apply.")
		return
	}
	c := checkings.Get().(*checking)
	defer checkings.Put(c)
	defer c.reset()
	if m := h.collect(c, r, below); m != nil {
		if forbid {
			w.Header().Set("X-Error-Status", "403")
		}
		refuse(w, http.StatusForbidden, m.refusal())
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
	h.writeDecision(w, &d, forbid && ok && d.Mode() != "closed") // an outage is nobody's fault, so it stays 503
}

// withoutRules answers by the failure mode. The reason is for the log, because gateways show the body to their callers.
func (h *Handler) withoutRules(w http.ResponseWriter, r *http.Request, why string) {
	d, _, cause := h.Asker.WithoutRules(why)
	h.Asker.Errors.Request(h.Log, cause, "http", r.RemoteAddr)
	h.setFields(w.Header(), &d, new(response))
	if !d.Allowed {
		refuse(w, http.StatusServiceUnavailable, "The rate limiter does not know its rules yet. Try again in a second.")
	}
}

// collect finds the limits of a request and counts its rules. It returns the first rule that refuses it, or nil.
func (h *Handler) collect(c *checking, r *http.Request, below string) (refusing *Match) {
	h.readOriginalRequest(&c.request, r, below)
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
			refusing = cmp.Or(refusing, m)
		case m.lacksRequiredKey():
			m.Rule.Origin.CountDecision(rulestats.Shadow)
		}
	}
	return refusing
}

// refusal tells a caller why the rule refuses.
func (m *Match) refusal() string {
	switch part := m.Missing.String(); {
	case !m.Ambiguous:
		return "This request has no " + part + ", which its limit is counted by."
	case m.Missing.From == "query":
		return "This request's " + part + ", which its limit is counted by, is ambiguous: send it once, under exactly that name, between & and &, without NUL, and with ; and # percent-encoded."
	default:
		return "This request's " + part + ", which its limit is counted by, is ambiguous: send a path without dot segments and NUL."
	}
}
