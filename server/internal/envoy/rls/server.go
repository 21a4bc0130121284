package rls

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	oldreflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/network/rawsock"
)

// Limits for clients, the same as on the HTTP port.
const (
	maxStreams  = 100             // concurrent calls per connection; beyond this, Envoy opens another connection
	maxHeader   = 32 << 10        // bytes of a call's metadata
	readTimeout = 5 * time.Second // from the headers of a call to the end of its message
	idleTimeout = 2 * time.Hour

	// streamWindow is the HTTP/2 flow control window per call, in bytes. A static window avoids the pings that
	// estimate bandwidth.
	streamWindow = 64 << 10
	// workers is the number of pooled goroutines, which keep their grown stacks between calls. When all are busy,
	// calls get new goroutines.
	workers = 64
)

// Options configures a Server.
type Options struct {
	Service
	Token        *introspect.Password // required in x-stint-token for all calls except health checks
	NotServing   func() string        // why health checks fail, or ""
	Excluded     func() string        // why this node is not part of its deployment, or ""; see dispatch.Asker.Excluded
	Certificates *certs.Certificates
	MaxConns     int // at this limit, a new connection evicts idle connections

	// IsStranger reports whether protected mode rejects the client at an address. It may be nil.
	IsStranger func(client string) bool
}

// Server serves one address by gRPC until Shutdown. A nil Server serves nothing.
type Server struct {
	Options
	Addr net.Addr // the listen address, with the actual port if port 0 was requested

	grpc     *grpc.Server
	conns    *listener
	stopping context.Context // canceled by Shutdown, to end long-lived streams
	stop     context.CancelFunc
	ended    chan struct{} // closed when the gRPC server has stopped
}

// Serve serves the rate limit service, health checks and reflection at addr: host:port or tls:host:port.
func Serve(ctx context.Context, addr string, o Options) (*Server, error) {
	// Offer http/1.1 in ALPN too, so that an HTTP client on the wrong port completes the handshake and gets an
	// explanation.
	l, secure, err := network.ListenPort(ctx, addr, &network.PortTLS{Certificates: o.Certificates, Protocols: []string{"h2", "http/1.1"}})
	if err != nil {
		return nil, err
	}
	s := ServeOn(l, secure, o)
	o.Log.Info("serving decisions over gRPC", "url", secure.URL(l))
	return s, nil
}

// ServeOn is like Serve, but uses an existing listener.
func ServeOn(l net.Listener, secure *network.PortTLS, o Options) *Server {
	report := func(cause check.WiringCause, args ...any) { o.Wiring.Report(o.Log, cause, args...) }
	s := &Server{Options: o, Addr: secure.Addr(l), conns: newListener(rawsock.Listener(l), o.MaxConns, report), ended: make(chan struct{})}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.grpc = s.newGRPCServer(
		grpc.Creds(handshaker{insecure.NewCredentials(), secure, s}),
		grpc.InTapHandle(s.admitCall),
		grpc.ConnectionTimeout(network.HandshakeTimeout),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeader),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(16*streamWindow),
		grpc.NumStreamWorkers(workers),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout}),
		// Allow frequent pings. By default, grpc-go disconnects a client that pings more often than every 5
		// minutes, or while idle. Envoy's connection_keepalive does both. A disconnect would let the requests in
		// flight bypass their limits.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
	)
	healthpb.RegisterHealthServer(s.grpc, healthServer{s: s})
	describe := reflection.ServerOptions{Services: s.grpc, DescriptorResolver: schema(), ExtensionResolver: new(protoregistry.Types)}
	reflectionpb.RegisterServerReflectionServer(s.grpc, reflection.NewServerV1(describe))
	oldreflectionpb.RegisterServerReflectionServer(s.grpc, reflection.NewServer(describe))
	go func() {
		defer close(s.ended)
		if err := s.grpc.Serve(s.conns); err != nil && s.stopping.Err() == nil {
			s.Log.Error("decisions are no longer served over gRPC", "error", err)
		}
	}()
	return s
}

// Shutdown stops accepting calls, and waits for those in flight. If ctx ends first, it closes all connections and
// returns an error that wraps ctx.Err().
func (s *Server) Shutdown(ctx context.Context) error {
	if s == nil {
		return nil
	}
	s.stop()
	s.conns.closeConnsIf(func(c *conn) bool { return !c.handshakeDone.Load() }) // grpc-go would wait for unfinished handshakes
	go s.grpc.GracefulStop()
	select {
	case <-s.ended:
		return nil
	case <-ctx.Done():
	}
	// As on the HTTP port, do not wait for calls that are blocked on a quorum. They end when the store is closed,
	// and GracefulStop then returns.
	_ = s.conns.Close()
	s.conns.closeConnsIf(func(*conn) bool { return true })
	return fmt.Errorf("shutdown aborted gRPC calls in flight: %w", ctx.Err())
}
