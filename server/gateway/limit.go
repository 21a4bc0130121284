package gateway

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/input"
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
	l := ask.Limit{Policy: unescape(name), Key: unescape(key), Cost: 1}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		h.rejectMalformed(w, r, "The query string is malformed.")
		return
	}
	for parameter, values := range query {
		value, ok := []byte(values[0]), true
		switch parameter {
		case "cost":
			l.Cost, ok = input.Units(value)
			if !ok {
				h.rejectMalformed(w, r, "The cost is "+policy.Quote(value)+": want a whole number.")
				return
			}
		case "lease":
			l.Lease = value
		default:
			h.rejectMalformed(w, r, "Unknown parameter "+policy.Quote([]byte(parameter))+": want cost or lease.")
			return
		}
	}
	if d, _, cause := h.Asker.Check([]ask.Limit{l}, ask.Terms{}); !h.handleCheckError(w, r, cause, ask.Terms{}) {
		h.writeDecision(w, &d, false)
	}
}

// mayBeFromWebPage reports whether the request may have been sent by a web page. Through DNS rebinding, a page can
// reach a server on the browser's machine under a host name that the page controls. TLS prevents that, because the
// server has no certificate for the name.
//
// The /check routes skip this test, because gateways forward their callers' headers.
func (h *Handler) mayBeFromWebPage(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" && site != "none" {
		return true
	}
	host := cleanHost(r.Host)
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err != nil && host != "localhost" && !h.Token.Required() && r.Context().Value(overTLS{}) == nil
}

// unescape percent-decodes a part of a path. Its escapes must be valid.
func unescape(s string) []byte {
	s, _ = url.PathUnescape(s)
	return []byte(s)
}
