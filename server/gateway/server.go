// Package gateway serves rate limit checks over HTTP: forward-auth for gateways such as nginx, and an API for
// applications without a Redis client.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// Anybody who can reach the address can use up the limits of others. So it belongs on an internal network,
// and needs a token or mutual TLS unless only this machine can reach it.
package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/port"
	"github.com/stint-dev/stint/server/internal/rawsock"
	"github.com/stint-dev/stint/server/transport"
)

// Limits for clients.
const (
	// MaxConns is how many connections can be open. When one more comes, idle ones are closed.
	MaxConns = 4096

	readTimeout  = 5 * time.Second  // from the first byte of a request to the last
	writeTimeout = 10 * time.Second // from the header fields to the end of the answer
	// idleTimeout is longer than gateways keep idle connections, because a request may already be on its way
	// to a connection that the server closes.
	idleTimeout = 2 * time.Hour

	maxHeader = 32 << 10 // bytes of a request's header fields
	maxBody   = 64 << 10 // bytes of a body that is read
	maxWindow = 64 << 10 // bytes that HTTP/2 clients may send before they are read
	maxFrame  = 16 << 10 // bytes of an HTTP/2 frame
	maxStream = 100      // requests at a time on one HTTP/2 connection
)

// Server serves one address by HTTP until Shutdown. A nil Server serves nothing.
type Server struct {
	Addr net.Addr // where it listens, with the port that the system chose for 0

	http  *http.Server
	ended chan struct{} // closed when nothing is served any more
}

// Serve serves h at addr, host:port, over HTTP/1.1 and over HTTP/2 without TLS, which Envoy uses.
func Serve(ctx context.Context, addr string, h *Handler, log *slog.Logger) (*Server, error) {
	return ServeTLS(ctx, addr, nil, h, log)
}

// ServeTLS is Serve for an address that may also be tls:host:port. A connection gets the certificates that certs has
// when it is accepted.
func ServeTLS(ctx context.Context, addr string, certs *transport.Certificates, h *Handler, log *slog.Logger) (*Server, error) {
	l, secure, err := port.Listen(ctx, addr, &port.TLS{Certificates: certs, Protocols: []string{"h2", "http/1.1"}})
	if err != nil {
		return nil, err
	}
	s := serve(l, secure, h, log)
	log.Info("serving decisions over HTTP", "url", secure.URL(l))
	return s, nil
}

// overTLS is a key in the context of requests to a TLS port, which have no Request.TLS: see misconfigListener.
type overTLS struct{}

func serve(l net.Listener, secure *port.TLS, h *Handler, log *slog.Logger) *Server {
	var both http.Protocols
	both.SetHTTP1(true)
	both.SetUnencryptedHTTP2(true)
	s := &Server{Addr: secure.Addr(l), ended: make(chan struct{}), http: &http.Server{
		Handler:        h,
		Protocols:      &both,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeader,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug), // clients can cause as many of these as they like
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxStream,
			MaxReadFrameSize:              maxFrame,
			MaxReceiveBufferPerConnection: maxWindow,
			MaxReceiveBufferPerStream:     maxWindow,
		},
	}}
	if secure != nil {
		s.http.BaseContext = func(net.Listener) context.Context { return context.WithValue(context.Background(), overTLS{}, true) }
	}
	closeIdle := func() {
		h.Asker.Wiring.Report(h.Log, check.WiringConnections, "address", s.Addr.String())
		s.http.SetKeepAlivesEnabled(false)
		s.http.SetKeepAlivesEnabled(true)
	}
	go func() {
		defer close(s.ended)
		if err := s.http.Serve(misconfigListener{transport.LimitListener(rawsock.Listener(l), MaxConns, closeIdle), h, secure}); !errors.Is(err, http.ErrServerClosed) {
			log.Error("decisions are no longer served over HTTP", "error", err)
		}
	}()
	return s
}

// Shutdown ends the server. It accepts no new connections and finishes answers until ctx ends. Then it cuts
// them off and returns the error of ctx.
func (s *Server) Shutdown(ctx context.Context) error {
	if s == nil {
		return nil
	}
	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close()
		err = fmt.Errorf("answers over HTTP were cut off: %w", err)
	}
	<-s.ended
	return err
}
