package conn

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// minDialTimeout is the least time for connecting, the TLS handshake included. A call may end earlier, and leave the
// connection to the next one.
const minDialTimeout = time.Second

// batcherConns is how many connections the two batchers of a link can use at a time.
const batcherConns = 2 * (maxTrips + 1)

// countSpareConns returns how many more the pool has, for calls that go alone. It is go-redis's default for a pool.
func countSpareConns() int { return 10 * runtime.GOMAXPROCS(0) }

// PoolSize returns the maximum number of connections to one node.
func PoolSize() int { return batcherConns + countSpareConns() }

// DialFunc opens a connection, as net.Dialer.DialContext does.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// Config holds the settings that all nodes have in common.
type Config struct {
	Dial     DialFunc
	TLS      *tls.Config // nil: no TLS
	Username string
	Password string
	Timeout  time.Duration // of a call

	// Failover says that there are several nodes. Dials then end sooner, and nodes are asked to mark an Attempt.Fallback.
	Failover bool
}

// Dialer connects for go-redis. Unlike go-redis, it can cancel the dials that are under way, and wait for them.
type Dialer struct {
	config Config
	ctx    context.Context // ends with the client

	connections atomic.Uint64 // that have been made

	mu      sync.Mutex
	closed  bool
	pending sync.WaitGroup
}

// NewDialer returns a Dialer whose dials end with ctx.
func NewDialer(ctx context.Context, config Config) *Dialer {
	return &Dialer{config: config, ctx: ctx}
}

// NewLink returns a Link to host:port or unix:/path, without connecting yet. Each command needs a context with a deadline.
func (d *Dialer) NewLink(addr string) *Link {
	network, rest := "tcp", addr
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		network, rest = "unix", path
	}
	var onConnect func(context.Context, *redis.Conn) error
	dialTimeout := max(d.config.Timeout, minDialTimeout) // go-redis dials without the call's context
	if d.config.Failover {
		onConnect = enableFallbackMarks
		dialTimeout = minDialTimeout // a dead host must leave the call time for the other nodes
	}
	r := redis.NewClient(&redis.Options{
		OnConnect:             onConnect,
		Network:               network,
		Addr:                  rest,
		Username:              d.config.Username,
		Password:              d.config.Password,
		Dialer:                d.connect,
		DialTimeout:           dialTimeout,
		DialerRetries:         1,
		MaxRetries:            -1,
		ContextTimeoutEnabled: true,
		PoolSize:              PoolSize(),
		PipelinePoolSize:      -1, // one pool, so that a pipeline gets a connection that was greeted
		// Only the context's deadline ends these waits. The defaults of 5 to 6 s would cut a longer Timeout short.
		ReadTimeout:  -1,
		WriteTimeout: -1,
		PoolTimeout:  math.MaxInt64, // -1 would not wait at all
		// What would be sent first on every new connection, and is of no use here.
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	r.AddHook(helloHook{})
	return newLink(r, d, d.config.Timeout)
}

// connect never fails. After some failures go-redis would stop connecting for calls, and
// try by itself once a second, on a goroutine that Close does not end. So it gets a failedConn
// instead, on which everything fails, and discards that when it checks idle connections.
func (d *Dialer) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil, redis.ErrClosed
	}
	d.pending.Add(1)
	d.mu.Unlock()
	defer d.pending.Done()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.ctx, cancel)()
	conn, err := d.config.Dial(ctx, network, addr)
	if err != nil {
		return failedConn{wrappedError{err}}, nil
	}
	d.connections.Add(1)
	resetOnClose(conn)
	if d.config.TLS == nil {
		return conn, nil
	}
	secured, err := d.handshakeTLS(ctx, conn, addr)
	if err != nil {
		_ = conn.Close()
		return failedConn{wrappedError{&net.OpError{Op: "dial", Net: network, Err: err}}}, nil
	}
	return secured, nil
}

// resetOnClose has the kernel drop what it has not delivered when the connection is closed. It would otherwise deliver
// those requests when a partition ends, and they would count although their callers have given up or sent them again.
func resetOnClose(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok { // from Config.Dial
		conn = secured.NetConn()
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // the connection works without it
	}
}

// CountConnections returns how many connections have been made, or 0 for a nil Dialer.
func (d *Dialer) CountConnections() uint64 {
	if d == nil {
		return 0
	}
	return d.connections.Load()
}

// warmUpConnection makes a connection to r ready, in place of one that a late call has cost. Otherwise
// go-redis would greet the server within the time of the next call and drop the connection
// when that is over, so that a slow server would never be asked anything.
func (d *Dialer) warmUpConnection(r redis.UniversalClient) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}
	d.pending.Go(func() {
		ctx, cancel := context.WithTimeout(d.ctx, minDialTimeout)
		defer cancel()
		_ = r.Ping(ctx).Err() // the next call sees how it went
	})
}

// handshakeTLS speaks TLS on conn. It expects the name in the configuration, or else the
// address's.
func (d *Dialer) handshakeTLS(ctx context.Context, conn net.Conn, addr string) (net.Conn, error) {
	config := d.config.TLS
	if config.ServerName == "" {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			config = config.Clone()
			config.ServerName = host
		}
	}
	secured := tls.Client(conn, config)
	return secured, secured.HandshakeContext(ctx)
}

// Close waits until nothing connects or greets any more. The context of NewDialer must have ended.
func (d *Dialer) Close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.pending.Wait()
}

// wrappedError is a wrapper for an error, because go-redis takes one off.
type wrappedError struct{ error }

func (w wrappedError) Unwrap() error { return w.error }

// failedConn stands for a connection that could not be made because of err.
type failedConn struct{ err error }

func (c failedConn) Read([]byte) (int, error)         { return 0, c.err }
func (c failedConn) Write([]byte) (int, error)        { return 0, c.err }
func (c failedConn) Close() error                     { return nil }
func (c failedConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (c failedConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c failedConn) SetDeadline(time.Time) error      { return nil }
func (c failedConn) SetReadDeadline(time.Time) error  { return nil }
func (c failedConn) SetWriteDeadline(time.Time) error { return nil }

// SyscallConn is what the check of idle connections looks at.
func (c failedConn) SyscallConn() (syscall.RawConn, error) { return nil, c.err }
