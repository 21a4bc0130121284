package embedded

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/network"
)

func bare(addr string) string { return strings.TrimPrefix(addr, tlsPrefix) }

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
