package httpapi

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

const webPageRejectedDetail = "Requests that may come from a web page are not allowed: use localhost or an IP address as the host, or start the server with --http-token-file."

// serveLimit answers /limit/{policy}/{key}?cost=N. The key is everything after the policy, including slashes. A
// policy that limits concurrency also needs ?lease=ID.
func (h *Handler) serveLimit(w http.ResponseWriter, r *http.Request, path string) {
	if !allowMethods(w, r, http.MethodGet, http.MethodHead, http.MethodPost) {
		return
	}
	if h.mayBeFromWebPage(r) {
		reject(w, http.StatusForbidden, webPageRejectedDetail)
		return
	}
	name, key, _ := strings.Cut(strings.TrimPrefix(path, "/limit/"), "/")
	if name == "" || key == "" {
		h.rejectMalformed(w, r, "Want a policy and a key, like /limit/api/alice.")
		return
	}
	c := checkScratchPool.Get().(*checkScratch)
	defer checkScratchPool.Put(c)
	defer c.reset()
	c.limits = append(c.limits, dispatch.Limit{Policy: c.copyToKeyBuf(unescape(name)), Key: c.copyToKeyBuf(unescape(key)), Cost: 1})
	if problem := readLimitQuery(&c.limits[0], r.URL.RawQuery); problem != "" {
		h.rejectMalformed(w, r, problem)
		return
	}
	if d, _, cause := h.Asker.Check(c.limits, dispatch.Terms{}); !h.handleCheckError(w, r, cause, dispatch.Terms{}) {
		h.writeDecision(w, &d, false)
	}
}

// readLimitQuery sets the cost and the lease of l from a query string. It returns what is wrong with the query
// string, or "".
func readLimitQuery(l *dispatch.Limit, rawQuery string) (problem string) {
	if rawQuery == "" {
		return ""
	}
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return "The query string is malformed."
	}
	if query.Has("cost") {
		value := []byte(query.Get("cost"))
		cost, ok := input.Units(value)
		if !ok {
			return "The cost is " + policy.Quote(value) + ": want a whole number."
		}
		l.Cost = cost
	}
	if query.Has("lease") {
		l.Lease = []byte(query.Get("lease"))
	}
	var unknown []string
	for parameter := range query {
		if parameter != "cost" && parameter != "lease" {
			unknown = append(unknown, parameter)
		}
	}
	if len(unknown) > 0 {
		first := slices.Min(unknown) // a map's order is random, and equal requests should get equal errors
		return "Unknown parameter " + policy.Quote([]byte(first)) + ": want cost or lease."
	}
	return ""
}

// mayBeFromWebPage reports whether the request may have been sent by a web page. Through DNS rebinding, a page can
// reach a server on the browser's machine under a host name that the page controls. TLS prevents that, because the
// server has no certificate for the name.
//
// The /check routes skip this test, because gateways forward their callers' headers.
func (h *Handler) mayBeFromWebPage(r *http.Request) bool {
	if site := firstOrEmpty(r.Header["Sec-Fetch-Site"]); site != "" && site != "none" {
		return true
	}
	host := cleanHost(r.Host)
	if host == "localhost" || h.Token.Required() || r.Context().Value(overTLS{}) != nil {
		return false
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err != nil
}

// unescape percent-decodes a part of a path. Its escapes must be valid.
func unescape(s string) string {
	if strings.Contains(s, "%") {
		s, _ = url.PathUnescape(s)
	}
	return s
}
