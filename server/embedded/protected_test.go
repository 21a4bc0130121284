package embedded

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/network"
)

// exposedServer is a server without a token, whose HTTP and gRPC ports listen on all interfaces.
type exposedServer struct {
	*Server
	log                logBuffer
	httpAddr, grpcAddr string // where clients connect
}

// startExposed starts an exposedServer. prefix is "" or tlsPrefix.
func startExposed(t *testing.T, sim *testnet.Network, prefix string, c Config) *exposedServer {
	s := &exposedServer{httpAddr: sim.Addr(), grpcAddr: sim.Addr()}
	c = forEnvoy(t, c)
	c.HTTPTokenFile = ""
	c.Logger = s.log.logger()
	c.HTTPAddr = prefix + strings.Replace(s.httpAddr, "127.0.0.1", "0.0.0.0", 1)
	c.GRPCAddr = prefix + strings.Replace(s.grpcAddr, "127.0.0.1", "0.0.0.0", 1)
	s.Server = start(t, c)
	return s
}

func (s *exposedServer) grpcFrom(t *testing.T, from Network, secure *tls.Config) *grpc.ClientConn {
	addr := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s.grpcAddr))
	return dialGRPC(t, addr, secure, grpc.WithContextDialer(network.DialFunc(from.Dial).TCP))
}

// wantAdmitted sends a check over HTTP and one over gRPC.
func (s *exposedServer) wantAdmitted(t *testing.T, from Network, secure *tls.Config, want bool) {
	t.Helper()
	wantStatus, wantCode := "401", codes.Unauthenticated
	if want {
		wantStatus, wantCode = "200", codes.OK
	}
	if got := fetch(t, from, s.httpAddr, "/limit/fixed-window:9:1d/ann", secure); !strings.HasPrefix(got, wantStatus) {
		t.Errorf("HTTP: %s, want %s", got, wantStatus)
	}
	if _, err := shouldRateLimit(t.Context(), s.grpcFrom(t, from, secure)); status.Code(err) != wantCode {
		t.Errorf("gRPC: %v, want %v", err, wantCode)
	}
}

func remoteHost(sim *testnet.Network) Network {
	sim.SetSource("stranger", netip.MustParseAddr("192.0.2.1"))
	return sim.Host("stranger")
}

func TestProtectedModeRejectsRemoteChecksAndSaysWhatToSet(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		s := startExposed(t, sim, "", Config{Network: sim.Host("server"), Password: "only for the Redis port"})
		stranger := remoteHost(sim)
		advice := []string{"protected mode", "--http-token-file", "STINT_HTTP_TOKEN_FILE", "STINT_PROTECTED_MODE=no"}
		for _, path := range []string{"/limit/fixed-window:9:1d/ann", "/check", "/check/a", "/check403", "/v1/check", "/v1/settle", "/v1/usage", "/json", "/" + rlsName + "/ShouldRateLimit"} {
			wantIn(t, fetch(t, stranger, s.httpAddr, path, nil), append(advice, "401 {")...)
		}
		wantCause(t, s.Server, "protected_mode", func() { fetch(t, stranger, s.httpAddr, "/v1/check", nil) })

		conn := s.grpcFrom(t, stranger, nil)
		wantCause(t, s.Server, "protected_mode", func() {
			_, err := shouldRateLimit(withToken(t, "a token that the server lacks"), conn)
			wantIn(t, fmt.Sprint(err), append(advice, "Unauthenticated")...)
		})
		stream, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
		if err == nil {
			_, err = stream.Recv()
		}
		wantIn(t, fmt.Sprint(err), advice...)
		testnet.Eventually(t, "the log names the cause", func() bool { return strings.Contains(s.log.String(), "cause=protected_mode") })
		wantIn(t, s.log.String(), "rejects remote checks at this address", "set Config.HTTPTokenFile", "or set Config.Unprotected", "client=192.0.2.1:")

		wantIn(t, fetch(t, stranger, s.httpAddr, "/healthcheck", nil), "200 OK")
		health, err := healthpb.NewHealthClient(conn).Check(t.Context(), new(healthpb.HealthCheckRequest))
		if health.GetStatus() != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("the gRPC health check: %v, %v", health, err)
		}
		reply, err := shouldRateLimit(t.Context(), s.grpcFrom(t, sim.Host("local"), nil))
		if err != nil || reply.Statuses[0].LimitRemaining != 2 {
			t.Errorf("the first local check: %v, %v; want 2 of 3 remaining", reply, err)
		}
	})
}

func TestProtectedModeAdmitsOnlyLoopbackChecksOfANetwork(t *testing.T) {
	for kind, as := range disguises {
		t.Run(kind, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				s := startExposed(t, sim, "", Config{Network: disguised{sim.Host("server"), as}})
				s.wantAdmitted(t, sim.Host("client"), nil, strings.HasPrefix(kind, "loopback"))
			})
		})
	}
}

func TestRemoteChecksFollowConfigSetProtectedMode(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		s := startExposed(t, sim, "", Config{Network: sim.Host("server"), Unprotected: true})
		s.wantAdmitted(t, remoteHost(sim), nil, true)
		loginAs(t, s.Server, "").expect("CONFIG SET protected-mode yes", "OK")
		s.wantAdmitted(t, remoteHost(sim), nil, false)
	})
}

func TestOnlyMutualTLSReplacesTheTokenInProtectedMode(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		p := newPKI(t)
		c := p.mutual(Config{Network: sim.Host("server")})
		startExposed(t, sim, tlsPrefix, c).wantAdmitted(t, remoteHost(sim), p.client(p.ca), true)
		c.AdminAddr = tlsPrefix + sim.Addr() // mutual TLS on another port does not count
		startExposed(t, sim, "", c).wantAdmitted(t, remoteHost(sim), nil, false)
		c.AdminAddr, c.TLSCA = "", ""
		startExposed(t, sim, tlsPrefix, c).wantAdmitted(t, remoteHost(sim), p.client(p.ca), false)
	})
}

func TestProtectedModeLeavesAMountedHandlerToItsProgram(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		s := startExposed(t, sim, "", Config{Network: sim.Host("server")})
		if w := get(s.Handler(), "/limit/fixed-window:9:1d/ann"); w.Code != 200 { // httptest's client is 192.0.2.1
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}
