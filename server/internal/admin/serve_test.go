package admin

import (
	"log/slog"
	"net"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// serve serves a node on l, without TLS.
func serve(l net.Listener, node *introspect.Server, log *slog.Logger) *Server {
	s := new(Server)
	s.serve(l, node, log)
	return s
}
