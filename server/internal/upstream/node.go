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

// ClientName is the name of a sidecar's connections in CLIENT LIST. Sidecars refuse it, so they cannot form a loop.
const ClientName = "stint-sidecar"

// node is one address of the upstream, from the time it is dialed until it fails.
type node struct {
	addr    string
	ctx     context.Context // ends when the node is given up, with the reason as its cause
	fail    context.CancelCauseFunc
	control *conn // for policies, whose large reply must not delay decisions

	// A connection never changes its database or protocol, because a SELECT in a pipeline may be denied.
	conns [engine.Databases][2]lazyConn
	// grantConns carry the calls with a GRANT, which may wait for the upstream's disk. Other clients must not wait behind them.
	grantConns [engine.Databases][2]lazyConn

	lacksEnforce atomic.Bool          // it is of an older release
	lacksPlans   atomic.Pointer[bool] // see Store.LacksPlans; nil: it was not asked yet

	probing   atomic.Bool               // see Store.probe
	prober    *conn                     // on which nothing else delays a probe; nil: none was needed yet. probing guards it
	lastAlive atomic.Pointer[time.Time] // when it last answered one

	// Only the goroutine that polls uses these.
	checked    time.Time // when INFO was last read
	deniesInfo bool
	listDue    time.Time // when the policies are read again
	keysDenied time.Time // when it last denied POLICY LIST SINCE to a user without all keys
	lacksSince bool      // it is of a release without revisions
}

// lazyConn has the connection for one database and protocol, which is dialed when it is needed.
type lazyConn struct {
	conn atomic.Pointer[conn]

	// dialing is a lock. It is a channel because its holder waits for the network, and under testing/synctest time
	// stops while a goroutine waits for a sync.Mutex.
	dialing  chan struct{}
	denied   error // of SELECT
	deniedAt time.Time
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

// getOrDialConn returns a connection to n. An error other than a denial makes the node fail.
func (s *Store) getOrDialConn(n *node, db, proto uint8, hasGrant bool) (*conn, error) {
	l := &n.conns[db][proto-resp.RESP2]
	if hasGrant {
		l = &n.grantConns[db][proto-resp.RESP2]
	}
	if c := l.conn.Load(); c != nil && c.closeReason() == nil {
		return c, nil
	}
	l.dialing <- struct{}{}
	defer func() { <-l.dialing }()
	if c := l.conn.Load(); c != nil && c.closeReason() == nil {
		return c, nil
	}
	if l.denied != nil && time.Since(l.deniedAt) < time.Second {
		return nil, l.denied
	}
	c, err := s.dialAndLogin(n, db, proto, s.o.Timeout, func(reason error) { s.markNodeFailed(n, reason) })
	switch {
	case isPermissionError(err):
		l.denied, l.deniedAt = err, time.Now()
		s.reportError(err)
	case err != nil:
		s.markNodeFailed(n, err)
	default:
		c.mu.Lock()
		c.timer.probe = func() time.Time { return s.probeLiveness(n) }
		c.mu.Unlock()
		l.conn.Store(c)
	}
	return c, err
}

// dialAndLogin opens a connection and logs in, each within the timeout. lost is that of the connection.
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
	addCommand(call, "HELLO", strconv.Itoa(int(proto)), "FALLBACK") // an older release refuses it, and is used without
	err = c.roundTrip(call)
	if refused := cmp.Or(errorFromReply(call.reply(0)), errorFromReply(call.reply(call.count-2)), err); refused != nil {
		if errorCode(refused) == "NOAUTH" {
			refused = replyError("NOAUTH the upstream wants a password: set --upstream-password-file")
		}
		c.close(refused)
		return nil, refused
	}
	return c, nil
}

// openSocket returns a connection to an address, and its socket.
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

// resetOnClose makes the kernel discard what it has not delivered when the socket is closed or the process dies.
// Otherwise it would deliver those requests after a partition, when their receipts have expired, and they would count again.
func resetOnClose(socket net.Conn) {
	if tcp, ok := socket.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // it fails only on a broken socket
	}
}

// sendToCurrentNode sends a call to the current node and waits for it. What has not been sent is tried on the next node; what
// has is never sent again. n is nil if nothing was sent. Otherwise call.err says why replies are missing.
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
		if err == nil && call.mayHaveUnlessBlocked {
			err = s.adaptCallToOlderRelease(c, call)
		}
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

// wrapError adds the node's address to its error.
func (n *node) wrapError(err error) error { return fmt.Errorf("upstream %s: %w", n.addr, err) }
