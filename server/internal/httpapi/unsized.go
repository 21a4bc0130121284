package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/rules"
)

// An unsized body is one that has no length when it is checked: a chunked body, or an HTTP/2 body without
// Content-Length. No cost would be right for it, so a rule that charges by length rejects it.

// unsizedDetail explains the rejection to the caller.
const unsizedDetail = "The rate limit charges this request by the length of its body: send Content-Length."

// chargesByLength reports whether a rule's cost is the length of the caller's body.
func chargesByLength(r *rules.Request) bool {
	return strings.EqualFold(r.CostFrom, "Content-Length") || strings.EqualFold(r.CostFrom, forwardedLength)
}

// isUnsized reports whether the gateway has sent "chunked" in place of a length. A number beside it does not count,
// because the caller may have forged that.
func (q *originalRequest) isUnsized() bool {
	return slices.ContainsFunc(q.Header[forwardedLength], namesChunked)
}

// namesChunked reports whether a line contains "chunked". Gateways copy the line from the caller's
// Transfer-Encoding, so it may have any case, and may list other codings.
func namesChunked(line string) bool { return strings.Contains(strings.ToLower(line), "chunked") }

// rejectUnsized responds with 411. If use403 is set, the status is 403, and the real status and body are in headers.
func rejectUnsized(w http.ResponseWriter, use403 bool) {
	status := http.StatusLengthRequired
	body := encodeProblem(status, "", unsizedDetail)
	if use403 {
		w.Header().Set("X-Error-Status", "411")
		w.Header().Set("X-Error-Body", string(body))
		status = http.StatusForbidden
	}
	sendProblem(w, status, body)
}
