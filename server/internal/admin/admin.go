// Package admin serves the admin port: Prometheus metrics, /healthz, /readyz, pprof, and the admin UI (package
// ui).
//
// A password is needed only to access keys in the admin UI. Everybody who reaches the address can see the rest, so
// the caller must choose a safe address.
package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/admin/ui"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
)

// Limits for clients.
const (
	// MaxConns is the maximum number of open connections. A connection is closed once MaxConns newer ones have been
	// accepted.
	MaxConns = 256

	headerTimeout = 5 * time.Second  // from the connection to the end of the headers
	readTimeout   = 10 * time.Second // from the connection to the end of the body
	writeTimeout  = 30 * time.Second // from the end of the request headers to the end of the response
	maxHeader     = 32 << 10         // bytes; the longest key takes 24 KiB when escaped in a URL
)

// Server serves one address until Shutdown. A nil Server serves nothing.
type Server struct {
	Addr net.Addr // the listen address; if port 0 was requested, it has the actual port

	http     *http.Server
	tls      *network.PortTLS
	ended    chan struct{} // closed when the serving goroutine exits
	sampling sync.WaitGroup
	stopping atomic.Bool
}

// Serve serves a node's metrics, health probes and admin UI at addr, which is host:port or tls:host:port. On a TLS
// address, if certs has CAs, all paths but /healthz and /readyz need a client certificate.
func Serve(ctx context.Context, addr string, certs *certs.Certificates, node *introspect.Server, log *slog.Logger) (*Server, error) {
	// HTTP/2 gains nothing with one request per connection. It is offered only to detect an Envoy that calls the
	// wrong port.
	l, secure, err := network.ListenPort(ctx, addr, &network.PortTLS{Certificates: certs, Protocols: []string{"http/1.1", "h2"}, Optional: true})
	if err != nil {
		return nil, err
	}
	s := &Server{tls: secure}
	s.serve(l, node, log)
	log.Info("serving the operator's page, metrics and health", "url", secure.URL(l))
	return s, nil
}

func (s *Server) serve(l net.Listener, node *introspect.Server, log *slog.Logger) {
	p := ui.New(node, log)
	h := &http.Server{Handler: newHandler(node, p, &s.stopping, log), ReadTimeout: readTimeout, WriteTimeout: writeTimeout}
	if s.tls != nil && s.tls.Certificates.Files().CA != "" {
		h.Handler = requireClientCertificate(h.Handler, node, log)
	}
	s.start(l, h, "metrics and health", log)
	s.sampling.Go(func() { p.Run(s.ended) })
}

// evictingListener keeps only the newest MaxConns connections, closing the oldest for each new one. If new
// connections had to wait instead, anybody could occupy all slots with idle connections, and Kubernetes would
// restart the server for not answering /healthz.
type evictingListener struct {
	net.Listener
	tls   *network.PortTLS
	conns [MaxConns]net.Conn // ring buffer; a closed connection stays until its slot is reused
	next  int
}

// Accept is called by one goroutine only.
func (l *evictingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	oldest := &l.conns[l.next%MaxConns]
	if *oldest != nil {
		_ = (*oldest).Close() // a no-op if the connection has already been served and closed
	}
	*oldest = c
	l.next++
	return l.tls.Server(c), nil
}

// start serves h on l in a new goroutine. Each connection serves one request.
func (s *Server) start(l net.Listener, h *http.Server, what string, log *slog.Logger) {
	h.ReadHeaderTimeout, h.MaxHeaderBytes = headerTimeout, maxHeader
	h.ErrorLog = slog.NewLogLogger(handshakeLogFilter{log.Handler()}, slog.LevelWarn)
	h.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: 4, MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerConnection: 64 << 10}
	h.SetKeepAlivesEnabled(false)
	s.Addr, s.http, s.ended = s.tls.Addr(l), h, make(chan struct{})
	go func() {
		defer close(s.ended)
		if err := h.Serve(&evictingListener{Listener: l, tls: s.tls}); !errors.Is(err, http.ErrServerClosed) {
			log.Error(what+" are no longer served", "error", err)
		}
	}()
}

// Stopping makes /readyz say that the server is stopping.
func (s *Server) Stopping() {
	if s != nil {
		s.stopping.Store(true)
	}
}

// Shutdown stops the server and waits for in-flight requests. If ctx is done first, it closes their connections and
// returns an error.
func (s *Server) Shutdown(ctx context.Context) error {
	if s == nil {
		return nil
	}
	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close()
		err = fmt.Errorf("admin: in-flight requests were aborted: %w", err)
	}
	<-s.ended
	s.sampling.Wait()
	return err
}
