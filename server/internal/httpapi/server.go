// Package httpapi serves rate limit checks over HTTP: forward-auth for gateways such as nginx, and an API for
// applications without a Redis client.
package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/httpapi/bodiless"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/network/rawsock"
)

// Limits for clients.
const (
	// MaxConns is the maximum number of open connections. When that many are open, the idle ones are closed.
	MaxConns = 4096

	readTimeout  = 5 * time.Second  // from the first byte of a request to the last
	writeTimeout = 10 * time.Second // from the end of the request headers to the end of the response
	// idleTimeout exceeds the idle timeouts of gateways, so that the gateway closes first. Otherwise the server
	// could close a connection while a request is in transit.
	idleTimeout = 2 * time.Hour

	maxHeader = 32 << 10 // bytes of a request's header fields
	maxBody   = 64 << 10 // bytes of a JSON request body
	maxWindow = 64 << 10 // HTTP/2 flow control window, in bytes
	maxFrame  = 16 << 10 // bytes of an HTTP/2 frame
	maxStream = 100      // concurrent requests on one HTTP/2 connection
)

// Server serves one address by HTTP until Shutdown. A nil Server serves nothing.
type Server struct {
	Addr net.Addr // the listen address; if port 0 was requested, it has the actual port

	http  *bodiless.Server
	ended chan struct{} // closed when the serving goroutine exits
}

// Serve serves h at addr, which is host:port or tls:host:port. It accepts HTTP/1.1 and HTTP/2; Envoy uses the latter.
// Each TLS connection uses the certificates that are current when it is accepted.
func Serve(ctx context.Context, addr string, certs *certs.Certificates, h *Handler, log *slog.Logger) (*Server, error) {
	l, secure, err := network.ListenPort(ctx, addr, &network.PortTLS{Certificates: certs, Protocols: []string{"h2", "http/1.1"}})
	if err != nil {
		return nil, err
	}
	s := serve(l, secure, h, log)
	log.Info("serving decisions over HTTP", "url", secure.URL(l))
	return s, nil
}

// overTLS is a context key that marks requests to a TLS port. Their Request.TLS is nil, because misconfigListener
// terminates TLS itself.
type overTLS struct{}

func serve(l net.Listener, secure *network.PortTLS, h *Handler, log *slog.Logger) *Server {
	s := &Server{
		Addr:  secure.Addr(l),
		http:  bodiless.NewServer(newHTTPServer(secure, h, log), isGatewayTarget),
		ended: make(chan struct{}),
	}
	closeIdle := func() {
		h.Asker.Wiring.Report(h.Log, check.WiringConnections, "address", s.Addr.String())
		s.http.CloseIdle()
	}
	go func() {
		defer close(s.ended)
		if err := s.http.Serve(misconfigListener{network.LimitListener(rawsock.Listener(l), MaxConns, closeIdle), h, secure}); !errors.Is(err, http.ErrServerClosed) {
			log.Error("decisions are no longer served over HTTP", "error", err)
		}
	}()
	return s
}

// isGatewayTarget reports whether a request target belongs on the fast path. /healthcheck does, because Caddy sends
// its probes on the connections of its checks.
func isGatewayTarget(target string) bool {
	return strings.HasPrefix(target, "/check") || strings.HasPrefix(target, "/limit/") || target == "/healthcheck"
}

// newHTTPServer returns the configuration of both paths.
func newHTTPServer(secure *network.PortTLS, h *Handler, log *slog.Logger) *http.Server {
	var both http.Protocols
	both.SetHTTP1(true)
	both.SetUnencryptedHTTP2(true)
	s := &http.Server{
		Handler:        http.HandlerFunc(h.serveOwnPort),
		Protocols:      &both,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeader,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug), // debug level, so that clients cannot flood the log
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxStream,
			MaxReadFrameSize:              maxFrame,
			MaxReceiveBufferPerConnection: maxWindow,
			MaxReceiveBufferPerStream:     maxWindow,
		},
	}
	if secure != nil {
		s.BaseContext = func(net.Listener) context.Context { return context.WithValue(context.Background(), overTLS{}, true) }
	}
	return s
}

// Shutdown stops accepting connections and waits for in-flight requests. If ctx is done first, it closes their
// connections and returns an error that wraps ctx.Err().
func (s *Server) Shutdown(ctx context.Context) error {
	if s == nil {
		return nil
	}
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = fmt.Errorf("in-flight HTTP requests were aborted: %w", err)
	}
	<-s.ended
	return err
}
