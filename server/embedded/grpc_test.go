package embedded

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rlspb "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const rlsName = "envoy.service.ratelimit.v3.RateLimitService"

// forEnvoy adds the token "secret", and rules that allow each user 3 calls.
func forEnvoy(t *testing.T, c Config) Config {
	dir := t.TempDir()
	c.EnvoyRulesPath, c.HTTPTokenFile, c.DebugClock = filepath.Join(dir, "rules.yaml"), filepath.Join(dir, "token"), new(int64(1e18))
	for path, text := range map[string]string{
		c.EnvoyRulesPath: "domain: shop\ndescriptors:\n- key: user\n  rate_limit: {unit: day, requests_per_unit: 3}\n", c.HTTPTokenFile: "secret\n",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// dialGRPC connects with TLS unless c is nil.
func dialGRPC(t *testing.T, addr net.Addr, c *tls.Config, more ...grpc.DialOption) *grpc.ClientConn {
	creds := insecure.NewCredentials()
	if c != nil {
		creds = credentials.NewTLS(c)
	}
	once := grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Hour, MaxDelay: time.Hour}})
	conn, err := grpc.NewClient("passthrough:///"+addr.String(), append(more, grpc.WithTransportCredentials(creds), grpc.WithNoProxy(), once)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// grpcOf connects to the plain gRPC port of s, on the network of s.
func grpcOf(t *testing.T, s *Server) *grpc.ClientConn {
	return dialGRPC(t, s.Addrs().GRPC, nil, grpc.WithContextDialer(s.cfg.dialFunc().TCP))
}

func withToken(t *testing.T, token string) context.Context {
	return metadata.AppendToOutgoingContext(t.Context(), "x-stint-token", token)
}

func shouldRateLimit(ctx context.Context, conn *grpc.ClientConn) (*rlspb.RateLimitResponse, error) {
	user := &common.RateLimitDescriptor{Entries: []*common.RateLimitDescriptor_Entry{{Key: "user", Value: "ann"}}}
	return rlspb.NewRateLimitServiceClient(conn).ShouldRateLimit(ctx, &rlspb.RateLimitRequest{Domain: "shop", Descriptors: []*common.RateLimitDescriptor{user}})
}

func postJSON(s *Server, token, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/stint/json", strings.NewReader(body))
	r.Header.Set("X-Stint-Token", token)
	http.StripPrefix("/stint/", s.Handler()).ServeHTTP(w, r)
	return w
}

const annAsJSON = `{"domain": "shop", "descriptors": [{"entries": [{"key": "user", "value": "ann"}]}]}`

func TestAllRoutesOfEnvoysServiceShareOneCount(t *testing.T) {
	p := newPKI(t)
	s := start(t, forEnvoy(t, p.mutual(Config{HTTPAddr: "tls:127.0.0.1:0", GRPCAddr: "tls:127.0.0.1:0"})))
	host := httptest.NewUnstartedServer(s.Handler())
	host.Config.Protocols = new(http.Protocols)
	host.Config.Protocols.SetUnencryptedHTTP2(true)
	host.Start()
	t.Cleanup(host.Close)
	conns := []*grpc.ClientConn{dialGRPC(t, s.Addrs().GRPC, p.client(p.ca)), dialGRPC(t, s.Addrs().HTTP, p.client(p.ca)), dialGRPC(t, host.Listener.Addr(), nil)}
	for i, conn := range conns {
		if resp, err := shouldRateLimit(withToken(t, " secret"), conn); err != nil || resp.OverallCode != rlspb.RateLimitResponse_OK || resp.Statuses[0].LimitRemaining != uint32(2-i) {
			t.Fatalf("route %d: %v %v", i, resp, err)
		}
	}
	want, err := shouldRateLimit(withToken(t, "secret"), conns[0])
	w, got := postJSON(s, "secret", annAsJSON), new(rlspb.RateLimitResponse)
	if err != nil || w.Code != 429 || protojson.Unmarshal(w.Body.Bytes(), got) != nil || !proto.Equal(got, want) {
		t.Errorf("/json: %d %s, want %v %v", w.Code, w.Body, want, err)
	}
}

func TestJSON(t *testing.T) {
	s := start(t, forEnvoy(t, Config{}))
	w := postJSON(s, "secret", strings.Replace(annAsJSON, "{", `{"hits_addend": 2, `, 1))
	var got struct {
		OverallCode string
		Statuses    []struct {
			LimitRemaining     int
			DurationUntilReset string
		}
	}
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 || got.OverallCode != "OK" || got.Statuses[0].LimitRemaining != 1 || got.Statuses[0].DurationUntilReset != "80000s" {
		t.Errorf("%d %s %v", w.Code, w.Body, err)
	}
	for _, c := range []struct {
		token, body string
		status      int
		cause       string
	}{
		{"", annAsJSON, 401, "no_token"},
		{"secret", "", 400, "envoy_malformed"},
		{"secret", "{}", 400, "envoy_malformed"},
		{"secret", `{"domane": "shop"}`, 400, "envoy_malformed"},
		{"secret", annAsJSON + strings.Repeat(" ", 64<<10), 400, "envoy_too_large"},
	} {
		wantCause(t, s, c.cause, func() {
			if w := postJSON(s, c.token, c.body); w.Code != c.status {
				t.Errorf("%.30s: %d %s", c.body, w.Code, w.Body)
			}
		})
	}
	if w := postJSON(start(t, Config{}), "", annAsJSON); w.Code != 403 { // from the host example.com
		t.Errorf("a web page gets %d", w.Code)
	}
}

func TestAMiswiredEnvoyIsReportedOnTheGRPCPort(t *testing.T) {
	p := newPKI(t)
	plain, secure := start(t, forEnvoy(t, Config{GRPCAddr: "127.0.0.1:0"})), start(t, p.mutual(Config{GRPCAddr: "tls:127.0.0.1:0"}))
	for _, c := range []struct {
		cause string
		s     *Server
		tls   *tls.Config
		token string
		code  codes.Code
	}{
		{"envoy_no_token", plain, nil, "", codes.Unauthenticated},
		{"envoy_wrong_token", plain, nil, "secret2", codes.Unauthenticated},
		{"tls", plain, p.client(nil), "secret", codes.Unavailable},
		{"plaintext", secure, nil, "", codes.Unavailable},
		{"tls_handshake", secure, p.client(nil), "", codes.Unavailable},
		{"envoy_no_rules", secure, p.client(p.ca), "", codes.Unimplemented},
	} {
		wantCause(t, c.s, c.cause, func() {
			if _, err := shouldRateLimit(withToken(t, c.token), dialGRPC(t, c.s.Addrs().GRPC, c.tls)); status.Code(err) != c.code {
				t.Errorf("%s: %v, want %v", c.cause, err, c.code)
			}
		})
	}
	for cause, c := range map[string]struct {
		method, domain string
		code           codes.Code
	}{
		"envoy_unknown_service": {strings.Replace(rlsName, "v3", "v2", 1), "shop", codes.Unimplemented},
		"envoy_malformed":       {rlsName, "", codes.InvalidArgument},
		"envoy_too_large":       {rlsName, strings.Repeat("x", 256<<10), codes.ResourceExhausted},
	} {
		wantCause(t, plain, cause, func() {
			err := dialGRPC(t, plain.Addrs().GRPC, nil).Invoke(withToken(t, "secret"), "/"+c.method+"/ShouldRateLimit", &rlspb.RateLimitRequest{Domain: c.domain}, new(rlspb.RateLimitResponse))
			if status.Code(err) != c.code {
				t.Errorf("%s: %v, want %v", cause, err, c.code)
			}
		})
	}
	for cause, path := range map[string]string{"envoy_http1": rlsName + "/ShouldRateLimit", "grpc_port": "check"} {
		wantCause(t, plain, cause, func() {
			resp, err := http.Post("http://"+plain.Addrs().GRPC.String()+"/"+path, "application/grpc", nil)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if body, _ := io.ReadAll(resp.Body); resp.StatusCode != 400 || !strings.Contains(string(body), "--http-addr") {
				t.Errorf("%s: %s %s", cause, resp.Status, body)
			}
		})
	}
}

func TestHealthChecksNeedNoTokenAndEndWithTheServer(t *testing.T) {
	var log logBuffer
	s := start(t, forEnvoy(t, Config{GRPCAddr: "127.0.0.1:0", Logger: log.logger()}))
	health := healthpb.NewHealthClient(grpcOf(t, s))
	for _, name := range []string{"", rlsName, "ratelimit"} {
		if resp, err := health.Check(t.Context(), &healthpb.HealthCheckRequest{Service: name}); err != nil || resp.Status != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("%q: %v %v", name, resp, err)
		}
	}
	if _, err := health.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "other"}); status.Code(err) != codes.NotFound {
		t.Errorf("another service: %v", err)
	}
	if w := get(s.Handler(), "/healthcheck"); w.Code != 200 || w.Body.String() != "OK" {
		t.Errorf("/healthcheck: %d %s", w.Code, w.Body)
	}
	watch, err := health.Watch(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if resp, err := watch.Recv(); err != nil || resp.Status != healthpb.HealthCheckResponse_SERVING {
		t.Fatalf("Watch: %v %v", resp, err)
	}
	if err := s.Shutdown(t.Context()); err != nil || strings.Contains(log.String(), "were aborted") {
		t.Errorf("%v\n%s", err, &log)
	}
	if resp, err := watch.Recv(); err != nil || resp.Status != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("Watch after the stop: %v %v", resp, err)
	}
	if _, err := watch.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("Watch ends with %v", err)
	}
}

func TestANodeWithoutAQuorumServesOnlyIfItsFailureModeAnswers(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		for mode, serving := range map[FailMode]bool{FailError: false, FailLocal: true} {
			c := threeNodes(t, sim)[0]
			c.GRPCAddr, c.Fail = "127.0.0.1:0", mode
			s := start(t, c)
			resp, err := healthpb.NewHealthClient(grpcOf(t, s)).Check(t.Context(), &healthpb.HealthCheckRequest{})
			if err != nil || (resp.Status == healthpb.HealthCheckResponse_SERVING) != serving {
				t.Errorf("--fail %s: %v %v", mode, resp, err)
			}
			if got, want := get(s.Handler(), "/healthcheck").Code, map[bool]int{true: 200, false: 500}[serving]; got != want {
				t.Errorf("--fail %s: /healthcheck is %d, want %d", mode, got, want)
			}
		}
	})
}

// TestReflection does what grpcurl does: it lists the services, and builds each from the files that it is sent.
func TestReflection(t *testing.T) {
	s := start(t, forEnvoy(t, Config{GRPCAddr: "127.0.0.1:0"}))
	client := reflectionpb.NewServerReflectionClient(grpcOf(t, s))
	ask := func(token string, r *reflectionpb.ServerReflectionRequest) (*reflectionpb.ServerReflectionResponse, error) {
		stream, err := client.ServerReflectionInfo(withToken(t, token))
		if err != nil {
			return nil, err
		}
		_ = stream.Send(r) // Recv has the error
		return stream.Recv()
	}
	list := &reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}
	if _, err := ask("", list); status.Code(err) != codes.Unauthenticated {
		t.Errorf("without the token: %v", err)
	}
	all, err := ask("secret", list)
	services := all.GetListServicesResponse().GetService()
	if err != nil || len(services) != 4 || services[0].Name != rlsName {
		t.Fatalf("%v %v", all, err)
	}
	for _, service := range services {
		resp, err := ask("secret", &reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: service.Name}})
		var set descriptorpb.FileDescriptorSet
		for _, b := range resp.GetFileDescriptorResponse().GetFileDescriptorProto() {
			set.File = append(set.File, new(descriptorpb.FileDescriptorProto))
			_ = proto.Unmarshal(b, set.File[len(set.File)-1])
		}
		if _, wrong := protodesc.NewFiles(&set); err != nil || wrong != nil || len(set.File) == 0 {
			t.Errorf("%s: %d files, %v, %v", service.Name, len(set.File), err, wrong)
		}
	}
}
