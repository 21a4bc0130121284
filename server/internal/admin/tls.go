package admin

import (
	"context"
	"log/slog"
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// requireClientCertificate enforces mutual TLS. /healthz and /readyz are exempt, because a kubelet cannot present a
// certificate.
func requireClientCertificate(next http.Handler, node *introspect.Server, log *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (r.TLS != nil && len(r.TLS.VerifiedChains) > 0) || r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
			next.ServeHTTP(w, r)
			return
		}
		if isRateLimitRequest(r) {
			node.Asker.Wiring.Report(log, check.WiringAdminPort, "client", r.RemoteAddr)
		}
		writePlainText(w, http.StatusForbidden, "this path needs a client certificate that --tls-ca accepts: only /healthz and /readyz answer without one\n")
	})
}

// handshakeLogFilter lowers net/http's lines about TLS handshakes to level debug. Every TCP probe causes one.
type handshakeLogFilter struct{ slog.Handler }

func (h handshakeLogFilter) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "http: TLS handshake error") {
		r.Level = slog.LevelDebug
		if !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}
