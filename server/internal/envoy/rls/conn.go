package rls

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/network"
)

const (
	// idleAfter is how long a connection may go without an authorized call before it can be evicted at the
	// connection limit.
	idleAfter = time.Second

	// anonymousBytes is how many bytes an unauthenticated connection may send per readTimeout. Health checks need
	// far less. A call waits at most readTimeout for its message, so this also bounds the memory that
	// unauthenticated calls hold.
	anonymousBytes = 128 << 10
)

// listener limits and tracks open connections, which grpc-go cannot do itself.
type listener struct {
	net.Listener
	report func(check.WiringCause, ...any)

	mu   sync.Mutex
	open map[*conn]struct{}
}

func newListener(inner net.Listener, maxConns int, report func(check.WiringCause, ...any)) *listener {
	l := &listener{report: report, open: map[*conn]struct{}{}}
	l.Listener = network.LimitListener(inner, maxConns, func() {
		report(check.WiringConnections, "address", inner.Addr().String())
		l.closeConnsIf(func(c *conn) bool { return time.Since(c.accepted)-time.Duration(c.lastAuthorized.Load()) >= idleAfter })
	})
	return l
}

func (l *listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: raw, l: l, client: raw.RemoteAddr().String(), accepted: time.Now()}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[c] = struct{}{}
	return c, nil
}

func (l *listener) closeConnsIf(chosen func(*conn) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.open {
		if chosen(c) {
			delete(l.open, c)
			_ = c.Conn.Close()
		}
	}
}

// conn is a client's raw connection, beneath TLS. Handlers get it from peer.Peer.AuthInfo.
type conn struct {
	net.Conn
	l              *listener
	client         string // the remote address
	accepted       time.Time
	handshakeDone  atomic.Bool  // the HTTP/2 preface has been received
	lastAuthorized atomic.Int64 // time of the last authorized call, in ns since c.accepted; 0 if none
	auxCalls       atomic.Int32
	closeScheduled atomic.Bool

	// Read uses these fields to enforce anonymousBytes until the first authorized call.
	period time.Duration // number of readTimeout periods since c.accepted
	read   int           // bytes read in the current period
}

func (*conn) AuthType() string { return "stint" }

// markAuthorized records the time of an authorized call.
func (c *conn) markAuthorized() { c.lastAuthorized.Store(max(1, int64(time.Since(c.accepted)))) }

// scheduleClose closes the connection after one second, which gives calls in flight time to finish. GOAWAY is not
// an option, because grpc-go can send it only to all connections, when stopping for good.
func (c *conn) scheduleClose() {
	if !c.closeScheduled.Swap(true) {
		time.AfterFunc(time.Second, func() { _ = c.Close() })
	}
}

var errAnonymous = errors.New("the client sent too much data before authenticating with the token")

func (c *conn) Read(b []byte) (int, error) {
	if c.lastAuthorized.Load() != 0 {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b)
	if period := time.Since(c.accepted) / readTimeout; period != c.period {
		c.period, c.read = period, 0
	}
	c.read += n
	if c.read > anonymousBytes {
		c.l.report(check.WiringAnonymous, "client", c.client)
		return 0, errAnonymous
	}
	return n, err
}

func (c *conn) Close() error {
	c.l.mu.Lock()
	delete(c.l.open, c)
	c.l.mu.Unlock()
	return c.Conn.Close()
}

// handshaker performs the TLS handshake if TLS is enabled, and reports clients that do not speak HTTP/2.
type handshaker struct {
	credentials.TransportCredentials // supplies the client-side methods of the interface
	tls                              *network.PortTLS
	s                                *Server
}

// preface begins an HTTP/2 connection.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

var errNotHTTP2 = errors.New("the client does not speak HTTP/2")

func (h handshaker) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	report := func(cause check.WiringCause, args ...any) {
		h.s.Wiring.Report(h.s.Log, cause, append(args, "client", raw.RemoteAddr().String())...)
	}
	if err := h.s.stopping.Err(); err != nil {
		return nil, nil, err
	}
	c := h.tls.Server(raw)
	if err := network.Handshake(c, report); err != nil {
		return nil, nil, err
	}
	first, n := make([]byte, len(preface)), 0
	for n < len(preface) && strings.HasPrefix(preface, string(first[:n])) {
		more, err := c.Read(first[n:])
		n += more
		if err != nil {
			return nil, nil, err
		}
	}
	first = first[:n]
	switch {
	case string(first) == preface:
		raw.(*conn).handshakeDone.Store(true)
		return &replayConn{c, io.MultiReader(bytes.NewReader(first), c)}, raw.(*conn), nil
	case first[0] == network.TLSRecord:
		report(check.WiringTLS)
		return nil, nil, errNotHTTP2
	case bytes.HasPrefix(first, []byte("POST /envoy.")):
		report(check.WiringEnvoyHTTP1)
	default:
		report(check.WiringGRPCPort)
	}
	network.Refuse(c, "This port speaks gRPC over HTTP/2. HTTP checks belong on --http-addr.")
	return nil, nil, errNotHTTP2
}

// replayConn is a net.Conn that first returns the bytes already consumed during the handshake.
type replayConn struct {
	net.Conn
	all io.Reader
}

func (r *replayConn) Read(b []byte) (int, error) { return r.all.Read(b) }
