package upstream

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/resp"
)

// ClientName is the name of a sidecar's connections in CLIENT LIST. A sidecar rejects a HELLO with this name, so
// that sidecars cannot forward to each other in a loop.
const ClientName = "stint-sidecar"

// node is one address of the upstream, from the time it is dialed until it fails.
type node struct {
	addr    string
	ctx     context.Context // canceled when the node is marked as failed, with the reason as its cause
	fail    context.CancelCauseFunc
	control *conn // a separate connection for polling, so that large policy lists do not delay checks

	// conns has one connection per database and protocol version. A connection keeps its database and protocol
	// version, because a pipelined SELECT might be rejected.
	conns [engine.Databases][2]lazyConn
	// grantConns carry the calls with a GRANT, which may wait for the upstream's disk. Other clients must not wait behind them.
	grantConns [engine.Databases][2]lazyConn

	probing   atomic.Bool               // a liveness probe is in flight
	prober    *conn                     // dedicated connection for probes; nil until needed; guarded by node.probing
	lastAlive atomic.Pointer[time.Time] // when the node last replied to a probe

	// Only the polling goroutine uses the following fields.
	checked    time.Time // when INFO was last read
	deniesInfo bool
	listDue    time.Time // when to fetch the policy list next
	keysDenied time.Time // when POLICY LIST SINCE last failed because the user's key access is restricted
}

// lazyConn holds the connection for one database and protocol version, which is dialed on demand.
type lazyConn struct {
	conn atomic.Pointer[conn]

	// dialing is a lock. It is a channel because its holder waits for the network, and under testing/synctest time
	// stops while a goroutine waits for a sync.Mutex.
	dialing  chan struct{}
	denied   error // the last permission error from SELECT
	deniedAt time.Time

	replaced        []*conn // silent connections that may still await replies; see Store.replaceSilentConn
	replaceFailedAt time.Time
}

func newNode(addr string) *node {
	n := &node{addr: addr}
	n.lastAlive.Store(new(time.Time))
	for db := range n.conns {
		for proto := range n.conns[db] {
			n.conns[db][proto].dialing = make(chan struct{}, 1)
			n.grantConns[db][proto].dialing = make(chan struct{}, 1)
		}
	}
	return n
}

// getOrDialConn returns a connection to n. Any error but a permission error marks the node as failed.
func (s *Store) getOrDialConn(n *node, db, proto uint8, hasGrant bool) (*conn, error) {
	l := &n.conns[db][proto-resp.RESP2]
	if hasGrant {
		l = &n.grantConns[db][proto-resp.RESP2]
	}
	if c := l.conn.Load(); c != nil && c.closeReason() == nil && !c.silent.Load() {
		return c, nil
	}
	l.dialing <- struct{}{}
	defer func() { <-l.dialing }()
	if c := l.conn.Load(); c != nil && c.closeReason() == nil {
		if c.silent.Load() {
			return s.replaceSilentConn(n, l, db, proto), nil
		}
		return c, nil
	}
	if l.denied != nil && time.Since(l.deniedAt) < time.Second {
		return nil, l.denied
	}
	c, err := s.dialForRequests(n, db, proto, hasGrant)
	switch {
	case isPermissionError(err):
		l.denied, l.deniedAt = err, time.Now()
		s.reportError(err)
	case err != nil:
		s.markNodeFailed(n, err)
	default:
		l.conn.Store(c)
	}
	return c, err
}

// dialForRequests opens a connection for the requests of clients, whose wait liveness probes extend. The
// caller decides whether a failed dial or login fails the node.
func (s *Store) dialForRequests(n *node, db, proto uint8, hasGrant bool) (*conn, error) {
	c, err := s.dialAndLogin(n, db, proto, s.o.Timeout, func(error) {})
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onLost = func(reason error) { s.markNodeFailed(n, reason) }
	c.timer.probe = func() time.Time { return s.probeLiveness(n) }
	if !hasGrant { // a GRANT may wait long for the upstream's disk
		c.onWait = func(silence time.Duration) { s.detectSilence(n, c, silence) }
	}
	return c, nil
}

// dialAndLogin opens a connection and logs in. The timeout applies to each step. onLost is called if the connection
// ends while calls are pending.
func (s *Store) dialAndLogin(n *node, db, proto uint8, timeout time.Duration, onLost func(error)) (*conn, error) {
	ctx, cancel := context.WithTimeout(n.ctx, timeout)
	defer cancel()
	c := &conn{timer: replyTimer{timeout: timeout}, onLost: onLost, wake: make(chan struct{}, 1), closed: make(chan struct{})}
	var err error
	c.nc, c.socket, err = s.connect(ctx, n.addr)
	if err != nil {
		return nil, err
	}
	started := s.spawn(func() {
		defer context.AfterFunc(s.ctx, func() { c.close(errClosed) })()
		var writer sync.WaitGroup
		writer.Go(func() { c.writeLoop(n.ctx.Done()) })
		c.readLoop()
		writer.Wait()
	})
	if !started {
		c.close(errClosed)
		return nil, errClosed
	}
	call, hello := newCall(), []string{"HELLO", strconv.Itoa(int(proto)), "SETNAME", ClientName}
	if password := *s.password.Load(); password != "" || s.o.User != "" {
		hello = append(hello, "AUTH", cmp.Or(s.o.User, "default"), password)
	}
	addCommand(call, hello...)
	if db != 0 {
		addCommand(call, "SELECT", strconv.Itoa(int(db)))
	}
	addCommand(call, "HELLO", strconv.Itoa(int(proto)), "FALLBACK")
	err = c.roundTrip(call)
	if refused := cmp.Or(errorFromReply(call.reply(0)), errorFromReply(call.reply(call.count-2)), err); refused != nil {
		if errorCode(refused) == "NOAUTH" {
			refused = replyError("NOAUTH the upstream requires a password: set --upstream-password-file")
		}
		c.close(refused)
		return nil, refused
	}
	return c, nil
}

// openSocket connects to addr. It returns the connection and the underlying socket, which differ only with TLS.
func (s *Store) openSocket(ctx context.Context, addr string) (nc, socket net.Conn, err error) {
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		nc, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return nc, nc, err
	}
	bare, secure := strings.CutPrefix(addr, "tls:")
	if !secure {
		nc, err = s.o.Dial.TCP(ctx, bare)
		if err != nil {
			return nil, nil, err
		}
		resetOnClose(nc)
		return nc, nc, nil
	}
	secured, err := s.o.Dial.TLS(ctx, bare, s.tls.Load())
	if err != nil {
		return nil, nil, err
	}
	resetOnClose(secured.NetConn())
	return secured, secured.NetConn(), nil
}

// resetOnClose sets SO_LINGER to 0, so that the kernel discards unsent data when the socket is closed or the
// process dies. Otherwise old requests could arrive after a partition heals, when their receipts have expired, and
// be charged again.
func resetOnClose(socket net.Conn) {
	if tcp, ok := socket.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // fails only on a broken socket
	}
}

// sendToCurrentNode sends a call and waits for the replies. It tries the next node only if no part of the call was
// sent. It returns the node that the call was sent to, or nil if nothing was sent. call.err says why any replies
// are missing.
func (s *Store) sendToCurrentNode(call *call, db, proto uint8) (n *node) {
	deadline, size := time.Now().Add(s.o.Timeout), int64(len(call.commands))
	s.inFlightBytes.Add(size)
	defer s.inFlightBytes.Add(-size)
	for {
		n, call.err = s.waitForNode(deadline)
		if n == nil {
			return nil
		}
		c, err := s.getOrDialConn(n, db, proto, call.hasGrant)
		if err == nil {
			err = c.roundTrip(call)
		}
		if err == nil {
			return n
		}
		call.err = n.wrapError(err)
		if call.sent {
			return n
		}
		if isPermissionError(err) || time.Now().After(deadline) {
			return nil
		}
	}
}

// wrapError prefixes err with the node's address.
func (n *node) wrapError(err error) error { return fmt.Errorf("upstream %s: %w", n.addr, err) }
