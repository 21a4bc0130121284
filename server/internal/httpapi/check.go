package httpapi

import (
	"cmp"
	"net/http"
	"sync"

	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/rules"
)

// unchargedHeader marks a 503 of a node without a leader that has charged nothing, so that a gateway may send the
// check to another node.
const unchargedHeader = "X-Ratelimit-Uncharged"

// checkScratch holds the reusable buffers for one check.
type checkScratch struct {
	originalRequest
	matches []Match
	limits  []dispatch.Limit
	owners  []*Match // owners[i] is the match that produced limits[i]
}

var checkScratchPool = sync.Pool{New: func() any { return new(checkScratch) }}

// reset drops the references to the request and the rules, so that c can be pooled.
func (c *checkScratch) reset() {
	c.Reset()
	c.body = nil
	clear(c.matches)
	c.keyBuf = c.keyBuf[:0]
	c.matches = c.matches[:0]
	c.limits = c.limits[:0]
	c.owners = c.owners[:0]
}

// serveGatewayCheck checks the gateway's original request against the limits of all matching rules. subpath is the
// path after /check, if the gateway passes the original path that way. use403 is for nginx: a denial then has
// status 403 instead of 429, with the real status and body in headers.
//
// The query string sets no options, because gateways forward the query string of untrusted callers.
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
		if m.Unsized {
			rejectUnsized(w, use403)
			return
		}
		if use403 {
			w.Header().Set("X-Error-Status", "403")
		}
		reject(w, http.StatusForbidden, m.denialDetail())
		return
	}
	if len(c.limits) == 0 {
		return // implicit 200 OK
	}
	d, ok, retryable, cause := h.Asker.EnforceRetryable(c.limits)
	h.Asker.Audit(h.Log, c.limits, &d)
	mergeRepeats(d.Limits, c.owners)
	for i, m := range c.owners {
		if m.isRepeat() {
			break
		}
		result := rules.ResultUndecided
		if i < len(d.Limits) { // d.Limits may be empty if the check failed
			d.Limits[i].Name = m.Name
			result = rules.ResultOf(&d.Limits[i])
		}
		m.Rule.Origin.CountDecision(result)
	}
	h.Asker.Errors.Request(h.Log, cause, "http", r.RemoteAddr)
	if retryable && d.Status() == http.StatusServiceUnavailable {
		w.Header().Set(unchargedHeader, "1")
	}
	h.writeDecision(w, &d, use403 && ok && d.Mode() != "closed") // a denial caused by an outage keeps its status 503
}

// serveWithoutRules responds according to the server's failure mode. reason is only logged, because gateways show
// the response body to their callers.
func (h *Handler) serveWithoutRules(w http.ResponseWriter, r *http.Request, reason string) {
	d, _, cause := h.Asker.WithoutRules(reason)
	h.Asker.Errors.Request(h.Log, cause, "http", r.RemoteAddr)
	h.setDecisionHeaders(w.Header(), &d, new(response))
	if !d.Allowed {
		w.Header().Set(unchargedHeader, "1")
		reject(w, http.StatusServiceUnavailable, "The rate limiter does not know its rules yet. Try again in a second.")
	}
}

// collectLimits fills c with the limits of all matching rules, and updates the rules' stats. It returns the first
// rule that denies the request without a check, or nil.
func (h *Handler) collectLimits(c *checkScratch, r *http.Request, subpath string) (denying *Match) {
	h.readOriginalRequest(&c.originalRequest, r, subpath)
	c.matches = c.appendMatches(c.matches, h.Rules.Rules())
	if c.forwardsPublic {
		h.warnOfUntrustedProxy(c.Client, c.matches)
	}
	for i := range c.matches {
		m := &c.matches[i]
		if !m.Excluded && !m.isRepeat() {
			m.Rule.Origin.Count()
		}
		switch {
		case m.Limit.Policy != nil:
			c.limits = append(c.limits, m.Limit)
			c.owners = append(c.owners, m)
		case m.Refuses():
			m.Rule.Origin.CountDecision(rules.ResultDenied)
			denying = cmp.Or(denying, m)
		case m.lacksRequiredKey(), m.Unsized:
			m.Rule.Origin.CountDecision(rules.ResultShadow)
		}
	}
	return denying
}

// denialDetail explains to the caller which part of the rule's key is missing or ambiguous.
func (m *Match) denialDetail() string {
	part := m.Missing.Source()
	switch {
	case !m.Ambiguous:
		return "This request has no " + part + ", which the rate limit uses as its key."
	case m.HasTooManyValues():
		return "This request has too many different values of " + part + ", which the rate limit uses as its key: send only one."
	case m.Missing.From == "header":
		return "This request's " + part + ", which the rate limit uses as its key, is ambiguous: send the header once."
	case m.Missing.From == "query":
		return "This request's " + part + ", which the rate limit uses as its key, is ambiguous: send it once, under exactly that name, separated by &, without NUL, and with ; and # percent-encoded."
	default:
		return "This request's " + part + ", which the rate limit uses as its key, is ambiguous: send a path without dot segments and NUL."
	}
}
