package admin

import (
	"context"
	"log/slog"
	"net"
	"net/http"

	"github.com/stint-dev/stint/server/internal/network"
)

// ServeProfiles serves /debug/pprof/ at addr, which must be a loopback address. Anyone who can request profiles can
// keep a CPU busy, and read the program's symbols and arguments.
func ServeProfiles(ctx context.Context, addr string, log *slog.Logger) (*Server, error) {
	l, err := network.ListenTCP(ctx, addr)
	if err != nil {
		return nil, err
	}
	s := &Server{}
	s.start(l, &http.Server{Handler: requireLoopbackHost(profileRoutes())}, "profiles", log)
	log.Info("serving profiles", "url", "http://"+s.Addr.String()+"/debug/pprof/")
	return s, nil
}

// requireLoopbackHost rejects requests whose Host is neither localhost nor a loopback address. This protects
// against DNS rebinding.
func requireLoopbackHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			http.Error(w, "profiles are served only if the Host header is localhost or a loopback address", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
