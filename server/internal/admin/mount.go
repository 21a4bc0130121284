package admin

import (
	"log/slog"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/server/internal/admin/ui"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// Handler serves the routes of Serve on the caller's HTTP server, at its root or below [http.StripPrefix].
//
// It cannot know which proxies are in front of that server, so it never trusts a request just because it looks
// local. Access to keys requires the password, unless no password is set and protected mode is off.
type Handler struct {
	routes   *handler
	stopping atomic.Bool
	stop     chan struct{}
	sampling sync.WaitGroup
}

// NewHandler returns the handler of a node, and starts the goroutine that samples the admin UI's history. Call
// Stopping to end it. If log is nil, nothing is logged.
func NewHandler(node *introspect.Server, log *slog.Logger) *Handler {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	h, p := &Handler{stop: make(chan struct{})}, ui.New(node, log)
	p.Mounted = true
	h.routes = newHandler(node, p, &h.stopping, log)
	h.sampling.Go(func() { p.Run(h.stop) })
	return h
}

// ServeHTTP serves the admin routes. The mount prefix may have been stripped with or without its trailing slash.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(r.URL.Path, "/") {
		if sent, _, _ := strings.Cut(r.RequestURI, "?"); r.URL.Path == "" && sent != "" && !strings.HasSuffix(sent, "/") {
			// Redirect to add the trailing slash, which the UI's relative URLs need. http.Redirect is not used,
			// because it would resolve the target against the stripped path.
			w.Header().Set("Location", "./"+path.Base(sent)+"/")
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = "/"+r.URL.Path, ""
	}
	h.routes.ServeHTTP(w, r)
}

// Stopping makes /readyz report that the server is stopping, and stops and waits for the sampling goroutine.
// Requests are still served. Stopping is idempotent, and safe on a nil Handler.
func (h *Handler) Stopping() {
	if h == nil {
		return
	}
	if !h.stopping.Swap(true) {
		close(h.stop)
	}
	h.sampling.Wait()
}
