package admin

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/stint-dev/stint/server/internal/admin/ui"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// index is the response body at / for clients that do not ask for HTML.
const index = `stint, for operators: open this address in a browser, or request

/metrics          metrics for Prometheus
/readyz           200 if this node can decide and is a voter, else 503 with the reason
/readyz?serving   for load balancers: also 200 while --fail open or local decides
/readyz?rollout   for Kubernetes: the same once it has been ready, and 200 while a quorum is not running
/healthz          200 while the process runs
`

// handler serves the paths listed in index, and passes the admin UI's paths to ui.Page.
type handler struct {
	node     *introspect.Server
	page     *ui.Page
	stopping *atomic.Bool
	rollout  introspect.Rollout
	metrics  http.Handler
	log      *slog.Logger
}

func newHandler(node *introspect.Server, p *ui.Page, stopping *atomic.Bool, log *slog.Logger) *handler {
	h := &handler{node: node, page: p, stopping: stopping, log: log}
	reg := prometheus.NewRegistry()
	reg.MustRegister(&collector{node, h.notReadyReason}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	h.metrics = promhttp.HandlerFor(reg, promhttp.HandlerOpts{
		ErrorLog: promLog{log},
		// Serve the remaining metrics after an error, so that alerts keep working. promhttp counts the errors in a
		// metric.
		ErrorHandling: promhttp.ContinueOnError,
		Registry:      reg,
		// Concurrent scrapes share one result, which bounds the work that a flood of them causes.
		CoalesceGather: true,
	})
	return h
}

// ServeHTTP routes requests without http.ServeMux, which would redirect //metrics. Probes count a redirect as a
// failure.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	if isRateLimitRequest(r) {
		h.node.Asker.Wiring.Report(h.log, check.WiringAdminPort, "client", r.RemoteAddr)
	}
	if h.node.Sidecar != nil && (ui.Has(r) || r.URL.Path == "/") {
		h.serveSidecarIndex(w, r)
		return
	}
	if ui.Has(r) {
		h.page.ServeHTTP(w, r)
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		writePlainText(w, http.StatusMethodNotAllowed, "only GET and HEAD are served here\n")
		return
	}
	switch r.URL.Path {
	case "/metrics":
		h.metrics.ServeHTTP(errorIgnoringWriter{w}, r)
	case "/healthz":
		// This checks nothing. A process that waits for its disk or its cluster is alive, and a restart would not help.
		writePlainText(w, http.StatusOK, "ok\n")
	case "/readyz":
		check := introspect.NotReady
		if query := r.URL.Query(); query.Has("serving") {
			check = introspect.NotServing
		} else if query.Has("rollout") {
			check = h.rollout.NotReady
		}
		if reason := h.probeFailureReason(check); reason != "" {
			writePlainText(w, http.StatusServiceUnavailable, reason+"\n")
			return
		}
		writePlainText(w, http.StatusOK, "ok\n")
	case "/":
		writePlainText(w, http.StatusOK, index)
	default:
		writePlainText(w, http.StatusNotFound, "there is no such path: want /metrics, /readyz or /healthz\n")
	}
}

// isRateLimitRequest reports whether a request was meant for --http-addr. The method PRI starts the HTTP/2 preface,
// which indicates gRPC.
func isRateLimitRequest(r *http.Request) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	return r.Method == "PRI" || strings.HasPrefix(first, "envoy.service.") ||
		first == "check" || first == "check403" || first == "limit" || r.URL.Path == "/v1/check" || r.URL.Path == "/v1/settle" || r.URL.Path == "/v1/usage"
}

// notReadyReason returns a one-line reason why this node is not ready, or "" if it is ready.
func (h *handler) notReadyReason() string { return h.probeFailureReason(introspect.NotReady) }

// probeFailureReason returns the reason why a readiness probe fails, or "". Every readiness probe fails once
// shutdown has begun.
func (h *handler) probeFailureReason(check func(*introspect.Server) string) string {
	if h.stopping.Load() {
		return "the server is stopping"
	}
	return check(h.node)
}

func writePlainText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // an error only means that the client has disconnected
}

// errorIgnoringWriter hides write errors. They only mean that the client is gone, and promhttp would log and count one for each
// remaining metric family.
type errorIgnoringWriter struct{ http.ResponseWriter }

func (w errorIgnoringWriter) Write(p []byte) (int, error) {
	_, _ = w.ResponseWriter.Write(p)
	return len(p), nil
}

// promLog logs the errors of promhttp.
type promLog struct{ log *slog.Logger }

func (l promLog) Println(v ...any) {
	l.log.Warn("some metrics could not be served", "error", strings.TrimSuffix(fmt.Sprintln(v...), "\n"))
}
