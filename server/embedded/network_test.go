package embedded

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/stint-dev/stint/client"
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

func bare(addr string) string { return strings.TrimPrefix(addr, tlsPrefix) }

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

// wireTo connects to a Redis port, with TLS unless secure is nil.
func wireTo(t *testing.T, n Network, addr string, secure *tls.Config) *wire {
	t.Helper()
	var c net.Conn
	var err error
	if dial := network.DialFunc(n.Dial); secure == nil {
		c, err = dial.TCP(t.Context(), addr)
	} else {
		c, err = dial.TLS(t.Context(), bare(addr), secure)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))
	return &wire{t, c, bufio.NewReader(c)}
}

// fetch returns the status and the body of a response from a port, with TLS unless secure is nil.
func fetch(t *testing.T, n Network, addr, path string, secure *tls.Config) string {
	t.Helper()
	scheme := "http://"
	if secure != nil {
		scheme = "https://"
	}
	r, err := httpClient(n, secure).Get(scheme + bare(addr) + path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	return fmt.Sprint(r.StatusCode, " ", string(body))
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

// overlayAddr is an address of a type that only its own network knows.
type overlayAddr string

func (overlayAddr) Network() string  { return "overlay" }
func (a overlayAddr) String() string { return string(a) }

// disguises turn the port of a simulated address into the address that a network reports.
var disguises = map[string]func(port int) net.Addr{
	"loopback":            func(port int) net.Addr { return &net.TCPAddr{IP: net.IPv6loopback, Port: port} },
	"loopback as text":    func(port int) net.Addr { return overlayAddr(fmt.Sprint("127.0.0.1:", port)) },
	"another IP":          func(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: port} },
	"another IP as text":  func(port int) net.Addr { return overlayAddr(fmt.Sprint("192.0.2.7:", port)) },
	"a name":              func(port int) net.Addr { return overlayAddr(fmt.Sprint("peer:", port)) },
	"a name with no port": func(int) net.Addr { return overlayAddr("pipe") },
	"a unix socket":       func(int) net.Addr { return &net.UnixAddr{Net: "unix", Name: "/run/proxy"} },
	"nil":                 func(int) net.Addr { return nil },
	"a nil pointer":       func(int) net.Addr { return (*net.TCPAddr)(nil) },
}

// disguised is a network with other addresses. Its listeners and connections cannot be compared, and have no CloseWrite.
type disguised struct {
	Network
	as func(port int) net.Addr
}

func (d disguised) Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	l, err := d.Network.Listen(ctx, network, addr)
	return disguisedListener{l, d.as}, err
}

func (d disguised) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := d.Network.Dial(ctx, network, addr)
	return disguisedConn{c, d.as}, err
}

type disguisedListener struct {
	net.Listener
	as func(port int) net.Addr
}

func (l disguisedListener) Addr() net.Addr {
	return overlayAddr(fmt.Sprint("node:", network.Port(l.Listener.Addr())))
}

func (l disguisedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return disguisedConn{c, l.as}, err
}

type disguisedConn struct {
	net.Conn
	as func(port int) net.Addr
}

func (c disguisedConn) LocalAddr() net.Addr  { return c.as(network.Port(c.Conn.LocalAddr())) }
func (c disguisedConn) RemoteAddr() net.Addr { return c.as(network.Port(c.Conn.RemoteAddr())) }

func TestProtectedModeAdmitsOnlyLoopbackClientsOfANetwork(t *testing.T) {
	for kind, as := range disguises {
		t.Run(kind, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				p, from := newPKI(t), sim.Host("client")
				c := Config{
					Network: disguised{sim.Host("server"), as}, TLSCert: p.files.TLSCert, TLSKey: p.files.TLSKey,
					Addrs: []string{sim.Addr(), tlsPrefix + sim.Addr()}, ClusterAddr: sim.Addr(), AdminAddr: sim.Addr(),
				}
				s := start(t, c)
				ping := func(commands, want string) {
					t.Helper()
					wireTo(t, from, c.Addrs[0], nil).expect(commands, want)
					wireTo(t, from, c.Addrs[1], p.client(nil)).expect(commands, want)
					wireTo(t, from, c.ClusterAddr, nil).expect(commands, want)
				}
				reply, status := "DENIED .*", "403 "
				if strings.HasPrefix(kind, "loopback") {
					reply, status = "PONG", "200 "
				}
				ping("PING", reply)
				wantIn(t, fetch(t, from, c.AdminAddr, "/api/top", nil)[:4], status)

				loginAs(t, s, "").expect("CONFIG SET requirepass secret", "OK") // Server.Dial is always local
				ping("PING\nAUTH secret\nPING", `NOAUTH .* \| OK \| PONG`)
			})
		})
	}
}

// shouting is the operating system's network, but what clients send arrives in upper case.
type shouting struct {
	Network // the server does not dial
}

func (shouting) Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, network, addr)
	return shoutingListener{l}, err
}

type shoutingListener struct{ net.Listener }

func (l shoutingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return shoutingConn{c.(*net.TCPConn)}, nil
}

type shoutingConn struct{ *net.TCPConn }

func (c shoutingConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	return copy(b, bytes.ToUpper(b[:n])), err
}

// An event loop reads from the file descriptor, which a connection that embeds *net.TCPConn gives away.
func TestEventLoopsDoNotBypassANetwork(t *testing.T) {
	s := start(t, Config{Network: shouting{}, Addrs: []string{"127.0.0.1:0"}, Standalone: &Standalone{EventLoops: 1}})
	r := redis.NewClient(&redis.Options{Addr: addrOf(s), ReadTimeout: patience, PoolSize: 1})
	defer r.Close()
	for i := range 200 {
		if got := do(t, r, "ECHO", "a"); got != "A" {
			t.Fatalf("request %d has not passed the network's Read: %s", i, got)
		}
	}
}

func TestDecisionsFollowTheConfiguredClock(t *testing.T) {
	for _, durability := range []Durability{DurabilityNone, DurabilityStrict} {
		t.Run(string(durability), func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
				var clock testnet.Clock
				var skipped atomic.Int64
				now := func() time.Time { return clock.Now().Add(time.Duration(skipped.Load())) }
				s := start(t, Config{Dir: testnet.TempDir(t), Durability: durability, Now: now})
				for key, o := range map[string]client.Options{"direct": {Direct: s}, "dial": {Dial: s.Dial}} {
					c := clientOf(t, o)
					// Skipped time refills the bucket, even while the wall clock steps back.
					for _, x := range []struct {
						skip, step time.Duration
						cost, left int64
					}{{0, 0, 10, 0}, {3*time.Minute + time.Second, 0, 1, 2}, {time.Minute, -time.Hour, 1, 2}} {
						clock.Step(x.step)
						skipped.Add(int64(x.skip))
						if r, err := c.Throttle(t.Context(), key, 10, "1/m", client.Cost(x.cost)); err != nil || r.Remaining != x.left {
							t.Errorf("%s, %+v: %+v, %v", key, x, r, err)
						}
					}
					clock.Step(time.Hour)
				}
			})
		})
	}
}
