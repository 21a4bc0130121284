//go:build integration

package embedded

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/network"
)

// recording is a network that notes the addresses it is asked for.
type recording struct {
	Network
	mu    sync.Mutex
	calls []string
}

func (r *recording) note(call string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, call)
}

func (r *recording) Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	r.note("listen " + network + " " + addr)
	return r.Network.Listen(ctx, network, addr)
}

func (r *recording) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	r.note("dial " + network + " " + addr)
	return r.Network.Dial(ctx, network, addr)
}

// saw reports whether there was such a call for each address since the last reset.
func (r *recording) saw(call string, addrs ...string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(addrs, func(a string) bool { return !slices.Contains(r.calls, call+" tcp "+bare(a)) })
}

func (r *recording) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = nil
}

// occupied returns a source of n addresses at which the test listens on the real network. A server that listens there
// too fails to start, and one that connects fails the test.
func occupied(t *testing.T, n int) (next func() string) {
	var addrs []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, l.Addr().String())
		t.Cleanup(func() {
			defer l.Close()
			last, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer last.Close()
			first, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer first.Close()
			if first.RemoteAddr().String() != last.LocalAddr().String() {
				t.Errorf("there was a connection to %s on the real network", l.Addr())
			}
		})
	}
	return func() (addr string) {
		addr, addrs = addrs[0], addrs[1:]
		return addr
	}
}

// useEveryPort sends a request to each port of a node but Raft's.
func useEveryPort(t *testing.T, n Network, c Config, secure *tls.Config) {
	t.Helper()
	_, port, _ := net.SplitHostPort(bare(c.Addrs[0]))
	w, setting := wireTo(t, n, c.Addrs[0], secure), "port"
	if secure != nil {
		setting = "tls-port"
	}
	w.expect("THROTTLE k 100 1/d\nCONFIG GET "+setting, `\[1 100 .*\] \| \[`+setting+" "+port+`\]`)
	w.expect("CLIENT INFO", `id=\d+ addr=\S+:\d+ laddr=\S+:\d+ .*`)
	wireTo(t, n, c.ClusterAddr, secure).expect("CLUSTER KEYSLOT a\nCLUSTER SHARDS", `15495 \| .*`)
	for addr, path := range map[string]string{c.HTTPAddr: "/limit/token-bucket:100:1%2Fd/k", c.AdminAddr: "/readyz"} {
		wantIn(t, fetch(t, n, addr, path, secure)[:4], "200 ")
	}
	wantIn(t, fetch(t, n, c.HTTPAddr, "/check/key", secure)[:4], "200 ") // a rule whose key is the client's address
	wantIn(t, fetch(t, n, c.PprofAddr, "/debug/pprof/", nil), "200 ", "goroutine")
	conn := dialGRPC(t, network.Name{HostPort: bare(c.GRPCAddr)}, secure, grpc.WithContextDialer(network.DialFunc(n.Dial).TCP))
	if r, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); r.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("gRPC: %v, %v", r, err)
	}
}

func TestAllTrafficGoesThroughTheNetwork(t *testing.T) {
	for _, kind := range []string{"TCP", "a name", "nil"} {
		for _, prefix := range []string{"", tlsPrefix} {
			t.Run(prefix+kind, func(t *testing.T) {
				addr := occupied(t, 3*7)
				testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
					host := func(name string) Network {
						if kind == "TCP" {
							return sim.Host(name)
						}
						return disguised{sim.Host(name), disguises[kind]}
					}
					testAllTraffic(t, host, addr, prefix, kind == "TCP")
				})
			})
		}
	}
}

// testAllTraffic runs three nodes with every port, and a sidecar. prefix is "tls:" or "".
func testAllTraffic(t *testing.T, host func(name string) Network, addr func() string, prefix string, protected bool) {
	var log logBuffer
	var secure *tls.Config
	var upstream Upstream
	var networks [3]*recording
	var nodes [3]*Server
	p, configs := newPKI(t), clusterAt(t, addr(), addr(), addr())
	if prefix != "" {
		secure, upstream = p.client(p.ca), Upstream{TLSCA: p.files.TLSCA, TLSCert: p.files.TLSCert, TLSKey: p.files.TLSKey}
	}
	for i := range configs {
		c := &configs[i]
		networks[i] = &recording{Network: host(c.Raft.NodeID)}
		c.Network, c.Logger, c.RulesFile, c.Unprotected = networks[i], log.logger(), file(t, "r.yaml", "rules:\n- {name: ip, key: ip, limit: token-bucket 9 1/d}\n"), !protected
		c.Addrs, c.ClusterAddr, c.PprofAddr = []string{prefix + addr()}, prefix+addr(), addr()
		c.HTTPAddr, c.GRPCAddr, c.AdminAddr = prefix+addr(), prefix+addr(), prefix+addr()
		if secure != nil {
			*c = p.mutual(*c)
			c.Raft.TLSCert, c.Raft.TLSKey, c.Raft.TLSCA = c.TLSCert, c.TLSKey, c.TLSCA
		}
		nodes[i] = start(t, *c)
		if !networks[i].saw("listen", c.Addrs[0], c.ClusterAddr, c.HTTPAddr, c.GRPCAddr, c.AdminAddr, c.PprofAddr, c.Raft.Addr) {
			t.Errorf("a port of node %d is not on the network", i)
		}
		a := nodes[i].Addrs()
		for _, a := range []net.Addr{a.Redis[0], a.Cluster, a.HTTP, a.GRPC, a.Admin} {
			if (a.Network() == "tls") != (secure != nil) {
				t.Errorf("the network of %s is %s", a, a.Network())
			}
		}
	}
	for i, s := range nodes {
		waitReady(t, s)
		useEveryPort(t, host("client"), configs[i], secure)
	}

	leader := leaderOf(t, nodes[:]...)
	a, b := configs[(leader+1)%3], configs[(leader+2)%3]
	if !networks[leader].saw("dial", a.Raft.Addr, b.Raft.Addr) {
		t.Error("Raft does not dial on the network")
	}
	if secure != nil {
		time.Sleep(10 * time.Second) // Raft has all its connections
		networks[leader].reset()
		issue(t, p.ca, inDays(200)).trusting(p.ca.cert).install(t, &p.files)
		if err := nodes[leader].Reload(t.Context()); err != nil || !networks[leader].saw("dial", a.Raft.Addr, b.Raft.Addr) || strings.Contains(log.String(), "trial handshake") {
			t.Errorf("the trial handshakes: %v\n%s", err, &log)
		}
	}

	upstream.Addrs = a.Addrs
	ofSidecar := &recording{Network: host("sidecar")}
	sidecar := startReady(t, Config{Network: ofSidecar, Upstream: upstream})
	wantIn(t, pipelined(t, sidecar, "THROTTLE k 100 1/d"), "[1 100 96 ")
	if !ofSidecar.saw("dial", a.Addrs...) {
		t.Error("the sidecar does not dial on the network")
	}

	// A node without a leader probes the client ports of the others, to name one to Sentinel's clients.
	stopNode(t, nodes[(leader+1)%3])
	stopNode(t, nodes[(leader+2)%3])
	w := loginAs(t, nodes[leader], "")
	testnet.Eventually(t, "Sentinel probes on the network", func() bool {
		w.send("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")
		return networks[leader].saw("dial", a.Addrs[0], b.Addrs[0])
	})
}
