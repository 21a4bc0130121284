// Package bodiless is a fast path in front of an http.Server, for HTTP/1.1 requests without a body. A gateway's check
// is such a request.
//
// For each request, net/http starts a goroutine that watches the connection, and interrupts it again. That costs more
// than the decision. This package has a plain loop instead, with the same parser, handler and timeouts. The loop
// rejects nothing: at the first request that it does not serve, it hands the connection over to net/http for good.
package bodiless

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// Server serves the connections of one listener, on the fast path or with an http.Server.
type Server struct {
	http   *http.Server
	serves func(target string) bool

	stopping atomic.Bool
	drained  chan struct{} // closed once stopping is set and conns is empty

	mu    sync.Mutex
	conns map[*conn]struct{} // the connections on the fast path
}

// NewServer returns a server whose fast path takes the request targets for which serves is true. s must have
// ReadTimeout, WriteTimeout, IdleTimeout and MaxHeaderBytes.
//
// For those targets, the handler must write a status that permits a body, and the body must be small. The handler must
// not set Date or the framing fields, keep the response's header, or wait for the request's context.
func NewServer(s *http.Server, serves func(target string) bool) *Server {
	return &Server{http: s, serves: serves, drained: make(chan struct{}), conns: map[*conn]struct{}{}}
}

// Serve is like http.Server.Serve.
func (s *Server) Serve(l net.Listener) error {
	return s.http.Serve(dispatcher{l, s})
}

// dispatcher starts each accepted connection on the fast path. Accept returns only errors, so that net/http backs
// off after a temporary one, such as a lack of file descriptors.
type dispatcher struct {
	net.Listener
	server *Server
}

func (d dispatcher) Accept() (net.Conn, error) {
	ctx := context.Background()
	if d.server.http.BaseContext != nil {
		ctx = d.server.http.BaseContext(d.Listener)
	}
	for {
		accepted, err := d.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := newConn(d.server, accepted)
		if !d.server.addConn(c) {
			_ = accepted.Close()
			continue
		}
		go c.serve(ctx)
	}
}

// addConn returns false if the server is stopping.
func (s *Server) addConn(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Load() {
		return false
	}
	s.conns[c] = struct{}{}
	return true
}

func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if s.stopping.Load() && len(s.conns) == 0 {
		close(s.drained)
	}
}

// CloseIdle closes the connections of both paths that are between requests.
func (s *Server) CloseIdle() {
	s.closeConns((*conn).claimIfIdle)
	s.http.SetKeepAlivesEnabled(false)
	s.http.SetKeepAlivesEnabled(true)
}

// Shutdown stops accepting connections and waits for in-flight requests. If ctx is done first, Shutdown closes their
// connections and returns ctx.Err().
func (s *Server) Shutdown(ctx context.Context) error {
	s.markStopping()
	s.closeConns((*conn).claimUnlessActive)
	err := s.http.Shutdown(ctx)
	if err == nil {
		err = s.awaitDrained(ctx)
	}
	if err != nil {
		s.closeConns(func(*conn) bool { return true })
		_ = s.http.Close()
	}
	return err
}

func (s *Server) markStopping() {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasStopping := s.stopping.Swap(true)
	if !wasStopping && len(s.conns) == 0 {
		close(s.drained)
	}
}

// awaitDrained waits until the fast path has no connections. It returns ctx.Err() only if a request is in flight.
func (s *Server) awaitDrained(ctx context.Context) error {
	select {
	case <-s.drained:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.state.Load() == stateActive {
			return ctx.Err()
		}
	}
	return nil
}

func (s *Server) closeConns(chosen func(*conn) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if chosen(c) {
			_ = c.Close()
		}
	}
}
