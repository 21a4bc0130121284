package httpapi

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/netip"
	"net/textproto"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/format"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/rules"
)

// tokenHeader carries the server's token. API clients do not use this header name, so a gateway can add it to their
// requests without a conflict.
const tokenHeader = "X-Stint-Token"

// Handler serves rate limit checks over HTTP. Set its fields before the first request.
type Handler struct {
	Asker   *dispatch.Asker
	Fields  answer.Fields                // header fields that tell callers about their limits
	Token   introspect.Password          // if set, all requests except /healthcheck must send this token in X-Stint-Token
	Rules   *rules.Live[[]rules.Request] // the rules for /check; may be nil
	Proxies []netip.Prefix               // proxies whose X-Forwarded-For or Forwarded entries are trusted
	Log     *slog.Logger
	Envoy   http.Handler // serves /json and paths that begin with EnvoyPath; may be nil

	// NotServing returns the reason why /healthcheck should fail, or "". If it is nil, /healthcheck always
	// succeeds.
	NotServing func() string

	// IsStranger reports whether protected mode rejects the client at an address. It applies only to the port that
	// Serve opens, and may be nil.
	IsStranger func(client string) bool

	// Forwarded says that gateways send Forwarded (RFC 7239) instead of X-Forwarded-For and X-Forwarded-Host.
	Forwarded bool
}

// servesEnvoy reports whether Envoy rules exist, or may exist without this node knowing them yet. The result can
// change with each revision.
func (h *Handler) servesEnvoy() bool {
	if e, ok := h.Envoy.(interface{ HasRules() bool }); ok {
		return e.HasRules()
	}
	return h.Envoy != nil
}

// EnvoyPath is the path prefix of Envoy's rate limit service.
const EnvoyPath = "/envoy.service.ratelimit.v3.RateLimitService/"

// index is the response body for /.
const index = `stint decides whether requests may pass:

/limit/POLICY/KEY   200 if a request of KEY may pass, else 429
/check              the same for a request that a gateway asks about, by the rules
/check403           the same for nginx, with 403 in place of 429
/v1/check           several limits at once, as JSON
/v1/settle          the final costs of a check with an ID
/v1/usage           what a key has used of a quota, by period
/json               Envoy's rate limit service, as JSON
/healthcheck        200 if this node should get requests, else 500
/openapi.json       all of these in OpenAPI 3.1
`

// protectedModeDetail explains a rejection by protected mode.
const protectedModeDetail = "stint is in protected mode: it has no token, so it serves HTTP only to its own machine or container. " +
	"Start it with --http-token-file FILE (STINT_HTTP_TOKEN_FILE), and send that token in " + tokenHeader + ". " +
	"To admit everyone, use --protected-mode no (STINT_PROTECTED_MODE=no)."

// ServeHTTP serves a request that has reached another program's HTTP server, where protected mode does not apply.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.route(w, r, false) }

// serveOwnPort serves a request that has reached the port of Serve.
func (h *Handler) serveOwnPort(w http.ResponseWriter, r *http.Request) {
	h.route(w, r, h.IsStranger != nil && h.IsStranger(r.RemoteAddr))
}

// route dispatches on the path exactly as sent. http.ServeMux would clean the path and redirect, and gateways would
// treat the redirect as a decision. A panic aborts only this request.
func (h *Handler) route(w http.ResponseWriter, r *http.Request, isStranger bool) {
	defer func() {
		if v := recover(); v != nil {
			h.Log.Error("the HTTP handler panicked; the request is aborted", "panic", v, "stack", string(debug.Stack()))
			panic(http.ErrAbortHandler) // net/http does not log ErrAbortHandler
		}
	}()
	path := httpmatch.SentPath(r.URL)
	if !strings.HasPrefix(path, "/") { // http.StripPrefix has removed the leading slash
		path = "/" + path
	}
	// Trim the token: a client may send whitespace from its token file, and HTTP/2, unlike HTTP/1.1, preserves it.
	passesToken := !h.Token.Required() || h.Token.Check([]byte(textproto.TrimString(r.Header.Get(tokenHeader))))
	authorized := passesToken && !isStranger
	h.detectMisconfig(r, path, passesToken, isStranger)
	// Unauthenticated clients must not hold connections open. If this node is excluded from its deployment, its
	// clients should reconnect to another node.
	if !authorized || h.Asker.Exclusion() != "" {
		w.Header().Set("Connection", "close")
	}
	switch {
	case path == "/healthcheck":
		h.serveHealthcheck(w)
	case !authorized:
		rejectUnauthorized(w, isStranger)
	case path == "/check":
		h.serveGatewayCheck(w, r, "", false)
	case strings.HasPrefix(path, "/check/"):
		h.serveGatewayCheck(w, r, path[len("/check"):], false)
	case path == "/check403":
		h.serveGatewayCheck(w, r, "", true)
	case path == "/v1/check":
		h.serveV1Check(w, r)
	case path == "/v1/settle":
		h.serveSettle(w, r)
	case path == "/v1/usage":
		h.serveUsage(w, r)
	case strings.HasPrefix(path, "/limit/"):
		h.serveLimit(w, r, path)
	case path == "/json" && h.mayBeFromWebPage(r):
		reject(w, http.StatusForbidden, webPageRejectedDetail)
	case path == "/json", strings.HasPrefix(path, EnvoyPath):
		if !h.servesEnvoy() {
			reject(w, http.StatusNotFound, "There are no rules for Envoy: start the server with --envoy-rules FILE, or give them with stint apply.")
			return
		}
		h.Envoy.ServeHTTP(w, r)
	case path == "/openapi.json":
		serveOpenAPI(w, r)
	case path == "/":
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = w.Write([]byte(index))
	default:
		reject(w, http.StatusNotFound, "There is no such path: GET / lists the available paths.")
	}
}

// rejectUnauthorized responds with 401. Gateways pass that status on, whereas they fail open on a 5xx status or a
// closed connection.
func rejectUnauthorized(w http.ResponseWriter, isStranger bool) {
	detail := "The request needs the server's token in the header field " + tokenHeader + "."
	if isStranger {
		detail = protectedModeDetail
	}
	w.Header().Set("WWW-Authenticate", tokenHeader+` realm="stint"`)
	reject(w, http.StatusUnauthorized, detail)
}

// serveHealthcheck responds as envoyproxy/ratelimit does. The endpoint is unauthenticated, so it does not reveal
// the reason for a failure.
func (h *Handler) serveHealthcheck(w http.ResponseWriter) {
	w.Header().Set("Cache-Control", "no-store")
	if h.NotServing != nil && h.NotServing() != "" {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	_, _ = w.Write([]byte("OK"))
}

// response holds the reusable buffers for rendering one decision.
type response struct {
	check.Responder
	fields format.Header
	body   []byte
}

var responses = sync.Pool{New: func() any { return new(response) }}

// collectFields fills res.fields with the header fields that describe a decision.
func (h *Handler) collectFields(res *response, d *answer.Decision) {
	res.fields.Reset()
	res.EachField(h.Fields, d, check.TimeFor(h.Fields), res.fields.Add)
	res.ServerFields(d, res.fields.Add)
}

// setDecisionHeaders sets the header fields that describe a decision.
func (h *Handler) setDecisionHeaders(header http.Header, d *answer.Decision, res *response) {
	h.collectFields(res, d)
	res.fields.CopyTo(header)
}

// writeDecision writes the response for d. If use403 is set, a denial has status 403.
func (h *Handler) writeDecision(w http.ResponseWriter, d *answer.Decision, use403 bool) {
	header, res := w.Header(), responses.Get().(*response)
	defer responses.Put(res)
	if d.Allowed {
		h.setDecisionHeaders(header, d, res)
		return // implicit 200 OK
	}
	h.collectFields(res, d)
	status := d.Status()
	res.body = res.AppendProblem(res.body[:0], d, status)
	if use403 {
		res.fields.Add("X-Error-Status", strconv.AppendInt(make([]byte, 0, 24), int64(status), 10))
		res.fields.Add("X-Error-Body", bytes.TrimSpace(res.body))
		status = http.StatusForbidden
	}
	res.fields.CopyTo(header)
	w.WriteHeader(status)
	_, _ = w.Write(res.body) // an error only means that the client has disconnected
}
